//! Lists the tags of a repository, page by page.

use std::collections::BTreeSet;

use hub_core::source::image::is_tag;
use proto_model::limits;
use reqwest::header::{HeaderMap, LINK};
use serde::Deserialize;

use crate::{Client, Error, response};

#[derive(Deserialize)]
struct Page {
    /// Null or absent in a repository without tags.
    tags: Option<Vec<String>>,
}

impl Client<'_> {
    /// All valid tags. A failure on any page fails the list, because part of a list could lack the newest tag.
    pub async fn tags(&mut self) -> Result<Vec<String>, Error> {
        let mut url = self.url(&format!("tags/list?n={}", limits::REGISTRY_PAGE_TAGS))?;
        let (mut tags, mut visited) = (Vec::new(), BTreeSet::new());
        while visited.len() < limits::REGISTRY_PAGES_MAX {
            if !visited.insert(url.clone()) {
                return Err(response::invalid(&url, "links to a page of tags that it has already sent"));
            }
            let answer = self.get(&url, "application/json").await?;
            let answer = answer.ok_or_else(|| Error::NotFound(format!("repository {}", self.repository)))?;
            let next = next_link(answer.headers()).map(|link| answer.url().join(link));
            let page: Page = response::json(answer, limits::REGISTRY_PAGE_BYTES_MAX, "a list of tags").await?;
            tags.extend(page.tags.into_iter().flatten().filter(|tag| is_tag(tag)));
            if tags.len() > limits::REGISTRY_TAGS_MAX {
                let max = limits::REGISTRY_TAGS_MAX;
                return Err(response::invalid(&url, format!("lists more than {max} tags; delete old ones")));
            }
            url = match next {
                None => return Ok(tags),
                Some(Ok(next)) if self.is_registry(&next) => next,
                Some(_) => {
                    let problem = "links to its next page of tags on another host or scheme; correct its external URL";
                    return Err(response::invalid(&url, problem));
                }
            };
        }
        Err(response::invalid(&url, format!("has more than {} pages of tags; delete old tags", visited.len())))
    }
}

/// The target of `<URL>; rel="next"`, among other links.
fn next_link(headers: &HeaderMap) -> Option<&str> {
    let values = headers.get_all(LINK).iter().filter_map(|value| value.to_str().ok());
    values.flat_map(|value| value.split('<').skip(1)).find_map(|link| {
        let (target, parameters) = link.split_once('>')?;
        let mut parameters = parameters.split([';', ',']).filter_map(|parameter| parameter.split_once('='));
        let (_, relations) = parameters.find(|(name, _)| name.trim().eq_ignore_ascii_case("rel"))?;
        relations.split(['"', ' ']).any(|relation| relation.eq_ignore_ascii_case("next")).then_some(target)
    })
}
