//! Encodes the Raft messages between replicas. The format is Drover's own, so that upgrading openraft never changes
//! what another release reads.
//!
//! ```text
//! length of the head (u32)  head (version, CBOR)  rows of the log, or bytes of a snapshot
//! ```

use openraft::raft::{AppendEntriesRequest, AppendError, AppendResult, VoteRequest, VoteResponse};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::format::{self, LogIdRecord, Malformed, MembershipRecord, VoteRecord};
use crate::snapshot;
use crate::types::{LogId, SnapshotMeta, StoredMembership, Types, Vote};

/// A Raft RPC request.
pub(crate) enum PeerRequest {
    Append(AppendEntriesRequest<Types>),
    Vote(VoteRequest<Types>),
    Snapshot(SnapshotPart),
    /// Asks whether the receiver would vote for a replica whose log ends at `last`.
    PreVote {
        from: u64,
        last: Option<LogId>,
    },
    /// The leader with this vote asks the receiver to start an election.
    Transfer(Vote),
}

/// The bytes of a snapshot file from `offset`.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct SnapshotPart {
    pub(crate) vote: Vote,
    pub(crate) meta: SnapshotMeta,
    pub(crate) offset: u64,
    pub(crate) data: Vec<u8>,
    pub(crate) done: bool,
}

#[derive(Serialize, Deserialize)]
enum Head {
    /// Lists the index and length of each row that follows.
    Append {
        vote: VoteRecord,
        previous: Option<LogIdRecord>,
        committed: Option<LogIdRecord>,
        rows: Vec<(u64, u32)>,
    },
    Vote {
        vote: VoteRecord,
        last: Option<LogIdRecord>,
        /// The vote of the leader that has asked for this election.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        transfer_from: Option<VoteRecord>,
    },
    /// Followed by the snapshot file's bytes from `offset`.
    Snapshot {
        vote: VoteRecord,
        last: LogIdRecord,
        membership: MembershipRecord,
        offset: u64,
        done: bool,
    },
    PreVote {
        from: u64,
        last: Option<LogIdRecord>,
    },
    Transfer {
        vote: VoteRecord,
    },
}

/// A Raft RPC response. Variant names are part of the wire format.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Reply {
    /// All entries are on the follower's disk.
    Appended,
    /// Only the entries up to this one are.
    AppendedUpTo(Option<LogIdRecord>),
    /// The follower lacks the preceding entry.
    Conflict,
    /// The follower has seen a higher vote.
    Outvoted(VoteRecord),
    /// The response to a vote request.
    Voted {
        vote: VoteRecord,
        last: Option<LogIdRecord>,
        is_granted: bool,
    },
    /// A snapshot chunk was accepted.
    Received(VoteRecord),
    /// Earlier chunks are missing, so the transfer must restart.
    BeginAgain,
    /// The replica has stopped.
    Stopped(String),
    /// A pre-vote or a transfer is accepted.
    Granted,
    Refused,
    /// The response to a pre-vote of a leader that has a majority.
    Leading,
}

impl PeerRequest {
    /// The leader or candidate that the request claims to come from.
    pub(crate) fn sender(&self) -> u64 {
        let vote = match self {
            Self::Append(append) => &append.vote,
            Self::Vote(vote) => &vote.vote,
            Self::Snapshot(snapshot) => &snapshot.vote,
            Self::PreVote { from, .. } => return *from,
            Self::Transfer(vote) => vote,
        };
        vote.leader_id.node_id
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        match self {
            Self::Append(append) => {
                let rows: Vec<Vec<u8>> = append.entries.iter().map(format::encode_entry).collect();
                // Entries are limited to far less than 4 GiB.
                let length = |row: &Vec<u8>| u32::try_from(row.len()).unwrap_or(u32::MAX);
                let indices = append.entries.iter().map(|entry| entry.log_id.index);
                let head = Head::Append {
                    vote: append.vote.into(),
                    previous: append.prev_log_id.map(Into::into),
                    committed: append.leader_commit.map(Into::into),
                    rows: indices.zip(rows.iter().map(length)).collect(),
                };
                framed(&head, rows.iter().map(Vec::as_slice))
            }
            Self::Vote(vote) => {
                let head = Head::Vote {
                    vote: vote.vote.into(),
                    last: vote.last_log_id.map(Into::into),
                    transfer_from: vote.leadership_transfer_from.map(Into::into),
                };
                framed(&head, [])
            }
            Self::Snapshot(part) => {
                let head = Head::Snapshot {
                    vote: part.vote.into(),
                    // There is no snapshot before the first entry.
                    last: part.meta.last_log_id.map(Into::into).unwrap_or_default(),
                    membership: (&part.meta.last_membership).into(),
                    offset: part.offset,
                    done: part.done,
                };
                framed(&head, [part.data.as_slice()])
            }
            Self::PreVote { from, last } => framed(&Head::PreVote { from: *from, last: last.map(Into::into) }, []),
            Self::Transfer(vote) => framed(&Head::Transfer { vote: (*vote).into() }, []),
        }
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, Malformed> {
        let short = || Malformed::Corrupt("short");
        let (length, rest) = bytes.split_first_chunk::<4>().ok_or_else(short)?;
        let (head, mut rest) = rest.split_at_checked(u32::from_be_bytes(*length) as usize).ok_or_else(short)?;
        Ok(match format::decode(head)? {
            Head::Append { vote, previous, committed, rows } => {
                let mut entries = Vec::with_capacity(rows.len().min(rest.len()));
                for (index, length) in rows {
                    let (row, others) = rest.split_at_checked(length as usize).ok_or_else(short)?;
                    entries.push(format::decode_entry(index, row)?);
                    rest = others;
                }
                Self::Append(AppendEntriesRequest {
                    vote: vote.into(),
                    prev_log_id: previous.map(Into::into),
                    entries,
                    leader_commit: committed.map(Into::into),
                })
            }
            Head::Vote { vote, last, transfer_from } => Self::Vote(VoteRequest {
                vote: vote.into(),
                last_log_id: last.map(Into::into),
                leadership_transfer_from: transfer_from.map(Into::into),
            }),
            Head::Snapshot { vote, last, membership, offset, done } => {
                let meta = snapshot::meta(last.into(), StoredMembership::from(membership));
                let (vote, data) = (vote.into(), rest.to_vec());
                Self::Snapshot(SnapshotPart { vote, meta, offset, data, done })
            }
            Head::PreVote { from, last } => Self::PreVote { from, last: last.map(Into::into) },
            Head::Transfer { vote } => Self::Transfer(vote.into()),
        })
    }
}

fn framed<'a>(head: &Head, parts: impl IntoIterator<Item = &'a [u8]>) -> Vec<u8> {
    let head = format::encode(head);
    let mut out = u32::try_from(head.len()).unwrap_or(u32::MAX).to_be_bytes().to_vec();
    out.extend(head);
    parts.into_iter().for_each(|part| out.extend(part));
    out
}

impl Reply {
    pub(crate) fn encode(&self) -> Vec<u8> {
        format::encode(self)
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, Malformed> {
        decode(bytes)
    }
}

fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, Malformed> {
    format::decode(bytes)
}

/// openraft accepts all entries of a request, or none.
impl From<AppendResult<Types>> for Reply {
    fn from(result: AppendResult<Types>) -> Self {
        match result {
            Ok(_) => Self::Appended,
            Err(AppendError::Conflict { .. }) => Self::Conflict,
            Err(AppendError::HigherVote(vote)) => Self::Outvoted(vote.into()),
        }
    }
}

impl From<VoteResponse<Types>> for Reply {
    fn from(response: VoteResponse<Types>) -> Self {
        let last = response.last_log_id.map(Into::into);
        Self::Voted { vote: response.vote.into(), last, is_granted: response.vote_granted }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, clippy::panic, reason = "a test fails by panicking")]
mod tests {
    use openraft::EntryPayload;

    use super::*;
    use crate::types::{Entry, Payload};

    fn id(index: u64) -> LogId {
        LogIdRecord { term: 3, node: 9, index }.into()
    }

    fn entry(index: u64, bytes: Vec<u8>) -> Entry {
        Entry { log_id: id(index), payload: EntryPayload::Normal(Payload(bytes)) }
    }

    #[test]
    fn requests_round_trip() {
        let entries = vec![entry(7, vec![1; 300]), entry(8, Vec::new())];
        let vote = Vote::new_committed(3, 9);
        let append = AppendEntriesRequest { vote, prev_log_id: Some(id(6)), entries, leader_commit: Some(id(5)) };
        let bytes = PeerRequest::Append(append.clone()).encode();
        assert!(bytes.len() < 300 + 250, "{} bytes", bytes.len());
        let request = PeerRequest::decode(&bytes).unwrap();
        assert_eq!(request.sender(), 9);
        let PeerRequest::Append(found) = request else { panic!("wrong request type") };
        assert_eq!(format!("{found:?}"), format!("{append:?}"));
        assert_eq!(found.entries, append.entries);

        let vote_request = VoteRequest::new(Vote::new(4, 2), None);
        let request = PeerRequest::decode(&PeerRequest::Vote(vote_request.clone()).encode()).unwrap();
        assert!(matches!(request, PeerRequest::Vote(found) if found == vote_request));

        let meta = snapshot::meta(id(8), StoredMembership::default());
        let part = SnapshotPart { vote, meta, offset: 4, data: vec![5; 9], done: true };
        let request = PeerRequest::decode(&PeerRequest::Snapshot(part.clone()).encode()).unwrap();
        assert!(matches!(request, PeerRequest::Snapshot(found) if found == part));
    }

    /// The fixture was written by c34722b. Other bytes need a new version of the messages.
    #[test]
    fn messages_keep_their_released_bytes() {
        let vote = Vote::new_committed(3, 9);
        let (entries, meta) = (vec![entry(7, vec![1; 3])], snapshot::meta(id(8), StoredMembership::default()));
        let requests = [
            PeerRequest::Append(AppendEntriesRequest {
                vote,
                prev_log_id: Some(id(6)),
                entries,
                leader_commit: Some(id(5)),
            }),
            PeerRequest::Vote(VoteRequest::new(vote, Some(id(6)))),
            PeerRequest::Snapshot(SnapshotPart { vote, meta, offset: 4, data: vec![5; 3], done: true }),
        ];
        let replies = [
            Reply::Appended,
            Reply::AppendedUpTo(Some(id(6).into())),
            Reply::Conflict,
            Reply::Outvoted(vote.into()),
            Reply::Voted { vote: vote.into(), last: Some(id(6).into()), is_granted: true },
            Reply::Received(vote.into()),
            Reply::BeginAgain,
            Reply::Stopped("reason".into()),
        ];
        let encoded = requests.iter().map(PeerRequest::encode).chain(replies.iter().map(format::encode));
        let text: String = encoded.map(|bytes| format!("{}\n", bytes.escape_ascii())).collect();
        assert!(text == include_str!("../tests/peer-messages-v1.txt"), "messages are now written as\n{text}");
    }

    #[test]
    fn election_messages_keep_their_bytes() {
        let requests =
            [PeerRequest::PreVote { from: 9, last: Some(id(6)) }, PeerRequest::Transfer(Vote::new_committed(3, 9))];
        for request in &requests {
            let decoded = PeerRequest::decode(&request.encode()).unwrap();
            assert_eq!((decoded.sender(), decoded.encode()), (9, request.encode()));
        }
        let replies = [Reply::Granted, Reply::Refused, Reply::Leading];
        let encoded = requests.iter().map(PeerRequest::encode).chain(replies.iter().map(Reply::encode));
        let text: String = encoded.map(|bytes| format!("{}\n", bytes.escape_ascii())).collect();
        assert!(text == include_str!("../tests/election-messages-v1.txt"), "messages are now written as\n{text}");
    }

    #[test]
    fn older_releases_read_the_vote_request_of_a_transfer() {
        #[derive(Debug, PartialEq, Deserialize)]
        enum ReleasedHead {
            Vote { vote: VoteRecord, last: Option<LogIdRecord> },
        }
        let (vote, leader) = (Vote::new(4, 2), Vote::new_committed(3, 9));
        let request = VoteRequest { vote, last_log_id: Some(id(6)), leadership_transfer_from: Some(leader) };
        let bytes = PeerRequest::Vote(request.clone()).encode();
        assert!(matches!(PeerRequest::decode(&bytes).unwrap(), PeerRequest::Vote(found) if found == request));
        assert_eq!(decode(&bytes[4..]), Ok(ReleasedHead::Vote { vote: vote.into(), last: Some(id(6).into()) }));
    }

    #[test]
    fn rejects_truncated_or_corrupt_requests() {
        let vote = Vote::new(3, 9);
        let append =
            AppendEntriesRequest { vote, prev_log_id: None, entries: vec![entry(1, vec![2; 20])], leader_commit: None };
        let bytes = PeerRequest::Append(append).encode();
        for length in 0..bytes.len() {
            assert!(PeerRequest::decode(&bytes[..length]).is_err(), "length {length}");
        }
        let last = bytes.len() - 1;
        let changed = [&bytes[..last], &[bytes[last] ^ 1]].concat();
        assert!(matches!(PeerRequest::decode(&changed), Err(Malformed::Corrupt(_))));
    }
}
