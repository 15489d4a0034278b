//! Translates an ImagePolicy with its ImageRepository and the ImageUpdateAutomations that commit it.

use hub_desired::source::image::is_tag;
use hub_desired::source::selector::Selector;
use serde_json::{Value as Json, json};

use super::sources::{Location, Pool, key_at, key_of};
use crate::bundles::compact;
use crate::context::{Context, Labels};
use crate::finding::Level::{Disabled, Note, Untranslated};
use crate::finding::{Cause, Finding};
use crate::image_policies::ImagePolicy;
use crate::object::{Field, Object, Rule};
use crate::paths::label;
use crate::unit::Unit;

const RULES: &[Rule] = &[
    Rule(&["spec.timeout", "spec.accessFrom"], Note, "not needed"),
    Rule(&["spec.suspend"], Disabled, "it is suspended; enable the policy when it should update images"),
    Rule(&["spec.exclusionList"], Disabled, "tags cannot be excluded; write a `pattern` that does not match them"),
    Rule(&["provider", "serviceAccountName"], Untranslated, "for a private registry, set `credentials`"),
    Rule(&["certSecretRef"], Untranslated, "add its files to the folder that `credentials` names"),
    Rule(&["proxySecretRef"], Untranslated, "set HTTPS_PROXY for the hub"),
    Rule(&["messageTemplate", "messageTemplateValues"], Untranslated, "Drover writes its own commit messages"),
    Rule(&["push.options"], Untranslated, "to open a pull request, set `git.pullRequest`"),
    Rule(&["push.refspec"], Disabled, "Drover pushes only to a branch; set `git.branch`"),
];

/// An object of the image controllers, with the reasons to disable the Kustomization that applies it.
pub(super) type Applied = (Object, Vec<Finding>);

struct Automation<'a> {
    namespace: &'a str,
    selector: Selector,
    git: Json,
    folder: String,
    blockers: Vec<Finding>,
}

/// Reads the objects of one cluster.
pub(super) fn read(context: &Context<'_>, pool: &Pool, objects: &[Applied]) {
    let of_kind = |kind: &'static str| objects.iter().filter(move |(object, _)| object.kind() == kind);
    let mut automations = Vec::new();
    for applied in of_kind("ImageUpdateAutomation") {
        automations.extend(automation(context, pool, applied).map_err(|finding| context.report([finding])));
    }
    for (object, inherited) in of_kind("ImagePolicy") {
        let mut policy = ImagePolicy {
            namespace: if object.namespace().is_empty() { "default" } else { object.namespace() }.to_owned(),
            name: object.name().to_owned(),
            origin: object.root().place(),
            spec: Json::Null,
            folders: Vec::new(),
            blockers: inherited.iter().cloned().collect(),
        };
        context.report(read_policy(context, object, objects, &mut policy).err());
        let labels: Labels = serde_json::from_value(object.json["metadata"]["labels"].clone()).unwrap_or_default();
        let selects = |one: &&Automation<'_>| one.namespace == object.namespace() && one.selector.matches(&labels);
        let mut found = Vec::new();
        for automation in automations.iter().filter(selects).filter(|_| !policy.spec.is_null()) {
            let mut policy = ImagePolicy { folders: vec![automation.folder.clone()], ..policy.clone() };
            policy.spec["git"] = automation.git.clone();
            policy.spec = compact(policy.spec).into();
            policy.blockers.extend(automation.blockers.iter().cloned());
            found.push(policy);
        }
        if found.is_empty() {
            policy.block("no imported ImageUpdateAutomation selects it; enable it if Drover should commit its images");
            found.push(policy);
        }
        context.image_policies.borrow_mut().extend(found);
    }
    for (repository, _) in of_kind("ImageRepository") {
        if of_kind("ImagePolicy").all(|(policy, _)| repository_key(policy) != key_of(repository)) {
            context.report([repository.finding(Note, "no ImagePolicy uses it")]);
        }
    }
}

fn repository_key(policy: &Object) -> String {
    key_at(&policy.get("spec.imageRepositoryRef"), "ImageRepository", policy)
}

fn read_policy(
    context: &Context<'_>,
    object: &Object,
    objects: &[Applied],
    policy: &mut ImagePolicy,
) -> Result<(), Finding> {
    let (key, spec) = (repository_key(object), object.get("spec"));
    let found = objects.iter().find(|(other, _)| key_of(other) == key);
    let missing =
        || spec.get("imageRepositoryRef").skip(&format!("{key} is not in Git; add its manifest and import again"));
    let (repository, inherited) = found.ok_or_else(missing)?;
    let mut fields = selection(&spec)?;
    let scan = repository.get("spec");
    fields["repository"] = scan.get("image").text().into();
    fields["interval"] = spec.get("interval").text().or(scan.get("interval").text()).into();
    fields["credentials"] = credentials(context, &scan.get("secretRef.name"), "the registry's login").into();
    fields["plainHttp"] = scan.get("insecure").is_true().then_some(true).into();
    // A marked line shows whether the policy reflects digests.
    spec.get("digestReflectionPolicy").take();
    // Drover skips signatures too.
    for (field, default) in [("provider", json!("generic")), ("exclusionList", json!(["^.*\\.sig$"]))] {
        if *scan.get(field).peek() == default {
            scan.get(field).take();
        }
    }
    policy.spec = compact(fields).into();
    policy
        .blockers
        .extend([context.unread(object, RULES), context.unread(repository, RULES), inherited.clone()].concat());
    Ok(())
}

/// The fields that choose a tag.
fn selection(spec: &Field<'_>) -> Result<Json, Finding> {
    let (pattern, extract) = (spec.get("filterTags.pattern").text(), spec.get("filterTags.extract").text());
    let choice = spec.get("policy");
    if let Some(range) = choice.get("semver.range").text() {
        return Ok(json!({"semver": range, "pattern": pattern, "extract": extract}));
    }
    let order = ["alphabetical", "numerical"].into_iter().find(|order| choice.get(order).exists());
    let order =
        order.ok_or_else(|| choice.skip("it has none of semver, alphabetical and numerical; write an ImagePolicy"))?;
    let is_reversed = choice.get(order).get("order").text().is_some_and(|order| order == "desc");
    let literal = pattern.as_deref().and_then(|pattern| pattern.strip_prefix('^')?.strip_suffix('$'));
    let literal = literal.filter(|text| !text.replace("\\.", "").contains('.')).map(|text| text.replace("\\.", "."));
    Ok(match literal.filter(|tag| is_tag(tag)) {
        Some(tag) => json!({"tag": tag}),
        None => json!({"order": order, "reverse": is_reversed.then_some(true), "pattern": pattern, "extract": extract}),
    })
}

/// The name of the credentials folder that replaces a Secret.
fn credentials(context: &Context<'_>, secret: &Field<'_>, content: &str) -> Option<String> {
    let name = label(&secret.text()?);
    context.note(secret, Note, &format!("give the hub the credentials folder {name}, with {content}"));
    Some(name)
}

fn automation<'a>(context: &Context<'_>, pool: &Pool, applied: &'a Applied) -> Result<Automation<'a>, Finding> {
    let ((object, inherited), mut unit) = (applied, Unit::default());
    let (spec, commit) = (object.get("spec"), object.get("spec.git.commit"));
    let location = pool.locate(context, object, [&spec.get("sourceRef"), &spec.get("update.path")], &mut unit)?;
    let Location::Folder(folder) = location else {
        let advice = "it commits to another repository; import that one, and declare it as a Source";
        return Err(spec.get("sourceRef").skip(advice).because(Cause::ImageUpdates));
    };
    let selector = serde_json::from_value(spec.get("policySelector").map().into());
    let selector =
        selector.map_err(|_| spec.get("policySelector").skip("it is invalid; correct it and import again"))?;
    for kind in ["branch", "tag", "semver", "name", "commit"] {
        unit.blockers.extend(context.check_revision(&spec.get("git.checkout.ref").key(kind)));
    }
    // Drover commits as soon as it finds an image, has one strategy, and recognizes the kind of key.
    for unneeded in ["interval", "update.strategy", "git.commit.signingKey.type"] {
        spec.get(unneeded).take();
    }
    let branch = spec.get("git.push.branch").text().filter(|branch| !context.options.refs.contains(branch));
    let git = json!({
        "branch": branch,
        "author": compact(json!({"name": commit.get("author.name").text(), "email": commit.get("author.email").text()})),
        "signingKey": credentials(context, &commit.get("signingKey.secretRef.name"), "the files of this Secret"),
    });
    let text =
        "the hub's credentials for this repository need write access; suspend this automation before the hub runs";
    context.report([object.finding(Note, text)]);
    let blockers = [unit.blockers, context.unread(object, RULES), inherited.clone()].concat();
    Ok(Automation { namespace: object.namespace(), selector, git: compact(git).into(), folder, blockers })
}
