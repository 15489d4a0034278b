//! Classifies the words in status values, condition types and reasons.

const FAILURE: &str = "failed failure failures failing error errors errored degraded invalid unhealthy rejected \
    broken crashed fatal misconfigured unreachable faulted";
/// Failures in a state field, with the words joined.
const FAILED_STATE: &str = "noncompliant notcompliant unavailable timedout crashloopbackoff imagepullbackoff errimagepull \
    aborted denied forbidden unauthorized lost critical timeout notfound stalled rolledback";
const FAILED_STATE_ENDINGS: [&str; 5] =
    ["limitreached", "limitexceeded", "quotaexceeded", "deadlineexceeded", "notallowed"];
/// Words of trouble that may pass, or that may concern something optional.
const TROUBLE: &str = "missing unavailable denied forbidden unauthorized refused timeout lost stuck blocked expired \
    exhausted exceeded insufficient conflict conflicted conflicting mismatch orphan unsupported unschedulable \
    unresolved disconnected offline warning err unable cannot backoff terminal cancelled canceled outdated";
/// With the words joined.
const TROUBLE_ENDINGS: [&str; 8] =
    ["notfound", "notexist", "notpermitted", "notallowed", "notavailable", "notready", "timedout", "outofsync"];
/// The last word of a condition that is True only while its object cannot work.
const BLOCKER: &str = "unavailable denied terminal unschedulable stuck";
/// Steps that an optional feature may never take.
const EXPECTED: &str = "configured scheduled approved issued resolved refs connected attached registered published \
    generated enforced verified loaded reachable admitted";
/// Verbs that still mean work in progress with an object, as in `Provisioning volumes`.
const ACTIVITY: &str =
    "creating provisioning initializing installing deploying updating upgrading reconciling restarting";
const WORKING: &str = "running active available succeeded successful complete completed bound established accepted applied \
    created provisioned operational online green ok exists initialized";
const IN_PROGRESS: &str = "pending progressing inprogress creating provisioning initializing initialising starting \
    installing deploying updating upgrading reconciling restarting scaling deleting terminating notready \
    stopping expanding resizing migrating restoring bootstrapping notreconciled rollingback unknown";
/// Words that cancel a failure or a goal, as in `NoError`, `NotReady` or `RestartOnFailure`.
const NEGATION: &str = "no not non without on ignore ignored recovered resolved tolerated";
const SWITCHED_OFF: &str = "paused suspended disabled stopped hibernated skipped cordoned";
/// Words that turn an activity into a setting, as in `AutoUpdating` or `ReadyForUpgrading`.
const SETTING: &str = "auto automatic automatically self allow allows can supports for done finished";
const GOAL: &str = "ready healthy synced synchronized valid reconciled deployed installed success compliant programmed";
const NOT_CURRENT: &str = "last latest previous prev desired target expected history";
/// Longer text is a sentence, in which a single keyword is not reliable.
const WORDS_MAX: usize = 6;

/// The lowercase words of `UpdateFailed`, `update_failed` or `UPDATE FAILED: details`.
pub(super) struct Phrase(Vec<String>);

impl Phrase {
    pub(super) fn new(text: &str) -> Self {
        let mut characters = text.chars().take_while(|character| !matches!(character, ':' | ',')).peekable();
        let (mut spaced, mut previous) = (String::new(), ' ');
        while let Some(character) = characters.next() {
            let starts_word = !previous.is_uppercase() || characters.peek().is_some_and(|next| next.is_lowercase());
            if character.is_uppercase() && starts_word {
                spaced.push(' ');
            }
            spaced.push(if character.is_alphanumeric() { character.to_ascii_lowercase() } else { ' ' });
            previous = character;
        }
        let words: Vec<String> = spaced.split_whitespace().take(WORDS_MAX + 1).map(str::to_owned).collect();
        Self(if words.len() > WORDS_MAX { Vec::new() } else { words })
    }

    pub(super) fn is_failure(&self) -> bool {
        // A leading noun does not indicate a failure: `FailureDomainsReady`, `ErrorPagesConfigured`.
        (self.0 == ["red"] || self.starts_with("failed invalid") || self.ends_with(FAILURE)) && !self.contains(NEGATION)
    }

    pub(super) fn is_in_progress(&self) -> bool {
        is_listed(&self.0.concat(), IN_PROGRESS)
    }

    /// Wider than [`Self::is_failure`], because a condition such as `ScalingLimitReached` can be harmless.
    pub(super) fn is_failed_state(&self) -> bool {
        let joined = self.0.concat();
        self.is_failure()
            || self.starts_with("error") && !self.contains(NEGATION)
            || is_listed(&joined, FAILED_STATE)
            || FAILED_STATE_ENDINGS.iter().any(|ending| joined.ends_with(ending))
    }

    /// Wider still, so it never means Degraded.
    pub(super) fn is_trouble(&self) -> bool {
        let joined = self.0.concat();
        self.is_failed_state()
            || (self.contains(TROUBLE) || self.contains(FAILURE)) && !self.contains(NEGATION)
            || TROUBLE_ENDINGS.iter().any(|ending| joined.ends_with(ending))
            || joined.starts_with("nomatching")
            || joined == "down"
    }

    /// Whether an object cannot work while a condition of this type is True.
    pub(super) fn is_blocker(&self) -> bool {
        self.ends_with(BLOCKER) && !self.contains(NEGATION) || self.0.concat().ends_with("notready")
    }

    /// Whether True is the good status for a condition of this type.
    pub(super) fn is_expected(&self) -> bool {
        self.is_working()
            || self.ends_with(EXPECTED) && !self.contains("no not") && !self.is_trouble()
            || self.0.concat().ends_with("uptodate")
    }

    /// A state that lasts until someone changes it, if the spec asks for it.
    pub(super) fn is_held(&self) -> bool {
        self.is_switched_off() || self.ends_with("pending cancelled canceled")
    }

    /// Also `ClusterReconciling` and `DEPLOYED_NOT_READY`.
    pub(super) fn is_unfinished_state(&self) -> bool {
        let is_over = self.is_working() || self.is_switched_off() || self.contains(NEGATION) || self.contains(SETTING);
        let is_active = (self.starts_with(ACTIVITY) || self.ends_with(ACTIVITY)) && !is_over;
        self.is_in_progress() || is_active || self.0.concat().ends_with("notready")
    }

    pub(super) fn is_working(&self) -> bool {
        self.is_goal() || self.ends_with(WORKING) && !self.contains(NEGATION)
    }

    /// Whether a condition of this type is True only during an upgrade. `Progressing` often stays True afterwards.
    pub(super) fn is_upgrade(&self) -> bool {
        let (joined, endings) =
            (self.0.concat(), ["updating", "upgrading", "rollingout", "updateinprogress", "upgradeinprogress"]);
        endings.iter().any(|ending| joined.ends_with(ending)) && !self.contains(NEGATION) && !self.contains(SETTING)
    }

    pub(super) fn is_switched_off(&self) -> bool {
        (self.ends_with(SWITCHED_OFF) && !self.contains(NEGATION))
            || self.0 == ["scaled", "to", "zero"]
            || (self.contains("not") && self.ends_with("enabled required needed applicable configured"))
    }

    /// Whether a condition of this type is expected to become True.
    pub(super) fn is_goal(&self) -> bool {
        self.ends_with(GOAL) && !self.contains(NEGATION)
    }

    pub(super) fn names_current_state(&self) -> bool {
        self.ends_with("phase state status health result compliant") && self.is_current()
    }

    pub(super) fn is_current(&self) -> bool {
        !self.contains(NOT_CURRENT)
    }

    fn starts_with(&self, list: &str) -> bool {
        self.0.first().is_some_and(|word| is_listed(word, list))
    }

    fn ends_with(&self, list: &str) -> bool {
        self.0.last().is_some_and(|word| is_listed(word, list))
    }

    fn contains(&self, list: &str) -> bool {
        self.0.iter().any(|word| is_listed(word, list))
    }
}

/// For free text of any length.
pub(super) fn tells_of_success(text: &str) -> bool {
    let words = Vec::from_iter(text.split_whitespace().map(Phrase::new));
    words.iter().any(|word| word.is_working() || word.is_switched_off())
        && !words.iter().any(|word| word.contains(NEGATION))
}

/// For free text of any length.
pub(super) fn tells_of_trouble(text: &str) -> bool {
    let words = Phrase(text.split_whitespace().flat_map(|word| Phrase::new(word).0).collect());
    let sentence = words.0.join(" ");
    words.is_trouble()
        || ["not found", "not exist", "not ready", "could not", "already exists"]
            .iter()
            .any(|part| sentence.contains(part))
}

fn is_listed(word: &str, list: &str) -> bool {
    list.split(' ').any(|listed| listed == word)
}
