//! Lists the tags of a repository, page by page.
//!
//! The `Link` header is optional. Until a registry has sent one, a full page is continued with `last=TAG`.

use std::collections::BTreeSet;

use hub_desired::source::image::is_tag;
use reqwest::Url;
use serde::Deserialize;

use crate::{Client, Error, limits, response};

#[derive(Deserialize)]
struct TagList {
    /// Null or absent in a repository without tags.
    tags: Option<Vec<String>>,
}

struct Page {
    tags: Vec<String>,
    link: Option<Url>,
}

impl Client<'_> {
    /// All valid tags. A failure on any page fails the list, because part of a list could lack the newest tag.
    pub async fn tags(&mut self) -> Result<Vec<String>, Error> {
        let first = self.url(&format!("tags/list?n={}", limits::REGISTRY_PAGE_TAGS))?;
        let page = self.page(&first).await?;
        let mut page = page.ok_or_else(|| Error::NotFound(format!("repository {}", self.repository)))?;
        let (mut tags, mut visited, has_links) = (Vec::new(), BTreeSet::from([first.clone()]), page.link.is_some());
        for _ in 0..limits::REGISTRY_PAGES_MAX {
            let last =
                page.tags.last().filter(|_| !has_links && page.tags.len() == limits::REGISTRY_PAGE_TAGS).cloned();
            tags.extend(page.tags.into_iter().filter(|tag| is_tag(tag)));
            if tags.len() > limits::REGISTRY_TAGS_MAX {
                let max = limits::REGISTRY_TAGS_MAX;
                return Err(response::invalid(&first, format!("lists more than {max} tags; delete old ones")));
            }
            page = match (page.link, last) {
                (Some(link), _) if !visited.insert(link.clone()) => {
                    return Err(response::invalid(&link, "links to a page of tags that it has already sent"));
                }
                (Some(link), _) => self.page(&link).await?.ok_or_else(|| incomplete(&link))?,
                (None, Some(last)) => match Box::pin(self.page_after(&first, &last)).await? {
                    Some(next) => next,
                    None => return Ok(tags),
                },
                (None, None) => return Ok(tags),
            };
        }
        let max = limits::REGISTRY_PAGES_MAX;
        Err(response::invalid(&first, format!("has more than {max} pages of tags; delete old tags")))
    }

    /// Continues a full page that has no link. `None` if that page was the end of the list.
    async fn page_after(&mut self, first: &Url, last: &str) -> Result<Option<Page>, Error> {
        let mut url = first.clone();
        url.query_pairs_mut().append_pair("last", last);
        let is_repeated = |page: &Page| page.tags.iter().skip(1).any(|tag| tag == last);
        let failure = match self.page(&url).await {
            Ok(Some(page)) if !is_repeated(&page) => return Ok(Some(page)),
            Ok(Some(_)) => None,
            Ok(None) => Some(incomplete(&url)),
            Err(error @ Error::Response { .. }) => Some(error),
            Err(error) => return Err(error),
        };
        // The registry ignores `last`, or takes only its own cursors. A short page shows whether it would have sent a
        // link, or sends all tags at once.
        let short = self.url("tags/list?n=1")?;
        match self.page(&short).await? {
            Some(page) if page.link.is_some() || (failure.is_none() && page.tags.len() > 1) => Ok(None),
            _ => Err(failure.unwrap_or_else(|| incomplete(&url))),
        }
    }

    /// `None` for status 404.
    async fn page(&mut self, url: &Url) -> Result<Option<Page>, Error> {
        let Some(answer) = self.get(url, "application/json").await? else { return Ok(None) };
        let link = self.next_page(url, &answer)?;
        let list: TagList = response::json(answer, limits::REGISTRY_PAGE_BYTES_MAX, "a list of tags").await?;
        Ok(Some(Page { tags: list.tags.unwrap_or_default(), link }))
    }
}

fn incomplete(url: &Url) -> Error {
    let problem = "does not send the next page of tags, so the list is incomplete; check the proxies in front of it, \
                   or delete old tags";
    response::invalid(url, problem)
}
