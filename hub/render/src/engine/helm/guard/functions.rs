//! The template functions of Go, Sprig 3.3 and Helm 4.3, by whether their result can differ between two runs.
//!
//! A function that is in none of the lists, such as one of a later Helm, makes its chart render twice.

use std::collections::BTreeMap;
use std::sync::LazyLock;

/// Functions that depend only on their arguments, and keywords. Without a cluster, `lookup` finds nothing.
pub(super) const PURE: &str = "\
    if range with else end template break continue nil true false \
    and or not eq ne lt le gt ge len index slice print printf println html js urlquery \
    include required fail lookup fromYaml fromYamlArray fromJson mustFromJson fromJsonArray fromToml \
    duration mustToDuration durationSeconds durationMilliseconds durationMicroseconds durationNanoseconds \
    durationMinutes durationHours durationDays durationWeeks durationRoundTo durationTruncateTo \
    hello abbrev abbrevboth trunc trim upper lower title untitle substr repeat trimall trimAll trimSuffix trimPrefix \
    nospace initials swapcase snakecase camelcase kebabcase wrap wrapWith contains hasPrefix hasSuffix quote squote \
    cat indent nindent replace plural sha1sum sha256sum sha512sum adler32sum toString atoi int64 int float64 seq \
    toDecimal split splitList splitn toStrings until untilStep add1 add sub div mod mul add1f addf subf divf mulf \
    biggest max min maxf minf ceil floor round join sortAlpha default empty coalesce all any compact mustCompact \
    ternary deepCopy mustDeepCopy typeOf typeIs typeIsLike kindOf kindIs deepEqual base dir clean ext isAbs osBase \
    osClean osDir osExt osIsAbs b64enc b64dec b32enc b32dec tuple list dict get set unset hasKey pluck pick omit \
    merge mergeOverwrite mustMerge mustMergeOverwrite append push mustAppend mustPush prepend mustPrepend first \
    mustFirst rest mustRest last mustLast initial mustInitial reverse mustReverse uniq mustUniq without mustWithout \
    has mustHas mustSlice concat dig chunk mustChunk derivePassword buildCustomCert decryptAES semver semverCompare \
    regexMatch mustRegexMatch regexFindAll mustRegexFindAll regexFind mustRegexFind regexReplaceAll \
    mustRegexReplaceAll regexReplaceAllLiteral mustRegexReplaceAllLiteral regexSplit mustRegexSplit regexQuoteMeta \
    urlParse urlJoin";

/// Sprig's own list of non-hermetic functions is incomplete. `date` takes the current time for an argument that is no
/// time, `durationRound` measures until now, and `keys` and `values` have the order of a Go map.
const UNSTABLE: &str = "\
    now ago date date_in_zone dateInZone date_modify dateModify must_date_modify mustDateModify durationRound \
    htmlDate htmlDateInZone toDate mustToDate unixEpoch \
    randAlphaNum randAlpha randAscii randNumeric randInt randBytes shuffle uuidv4 bcrypt htpasswd encryptAES \
    genPrivateKey genCA genCAWithKey genSelfSignedCert genSelfSignedCertWithKey genSignedCert genSignedCertWithKey \
    getHostByName keys values call";

const SERIALIZERS: &str = "\
    toYaml mustToYaml toYamlPretty toToml mustToToml toJson mustToJson toPrettyJson mustToPrettyJson toRawJson \
    mustToRawJson";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Class {
    Pure,
    Unstable,
    /// Pure, unless its argument includes `.Capabilities`, whose API versions have no fixed order.
    Serializer,
    Tpl,
}

pub(super) fn class(name: &str) -> Option<Class> {
    static CLASSES: LazyLock<BTreeMap<&str, Class>> = LazyLock::new(|| {
        let lists = [
            (PURE, Class::Pure),
            // Not in text for `tpl`, where they could replace a guard.
            ("define block", Class::Pure),
            (UNSTABLE, Class::Unstable),
            (SERIALIZERS, Class::Serializer),
            ("tpl", Class::Tpl),
        ];
        lists.into_iter().flat_map(|(names, class)| names.split(' ').map(move |name| (name, class))).collect()
    });
    CLASSES.get(name).copied()
}
