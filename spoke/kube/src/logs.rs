//! Streams a Pod's `log` subresource. Each log has an HTTP/1.1 connection of its own, so an unread one holds up no request.

use http_body_util::BodyExt as _;
use kube::client::Body;
use spoke_core::port::log::{LogReader, LogRequest};
use spoke_core::port::{ClusterFuture, Failure, Reason};

use crate::api::{Api, Call, escaped};
use crate::failure::{Chain, Error, Subject, new_failure};

struct PodLog(Body);

pub(crate) async fn open(api: &Api, request: LogRequest) -> Result<Box<dyn LogReader>, Failure> {
    let LogRequest { account, namespace, pod, container, previous, tail_lines, follow } = request;
    let impersonated = account.map(|account| api.impersonating(&account)).transpose()?;
    let path = format!(
        "/api/v1/namespaces/{}/pods/{}/log?container={}&previous={previous}&follow={follow}{}",
        escaped(&namespace),
        escaped(&pod),
        escaped(&container),
        tail_lines.map(|lines| format!("&tailLines={lines}")).unwrap_or_default()
    );
    let subject = Subject { verb: "get", resource: "pods".into(), namespace, name: pod };
    match impersonated.as_ref().unwrap_or(api).stream(Call::get(path)).await {
        Ok(body) => Ok(Box::new(PodLog(body))),
        Err(Error::Refused(refusal)) if refusal.is_missing_object(&subject) => {
            Err(new_failure(Reason::Gone, "the Pod does not exist"))
        }
        Err(error) => Err(error.failure(&Subject { resource: "pods/log".into(), ..subject })),
    }
}

impl LogReader for PodLog {
    fn read(&mut self) -> ClusterFuture<'_, Result<Option<Vec<u8>>, Failure>> {
        Box::pin(async move {
            let frame = self.0.frame().await.transpose().map_err(|error| {
                new_failure(Reason::Unreachable, format!("lost the connection to the API server: {}", Chain(&error)))
            })?;
            Ok(frame.and_then(|frame| frame.into_data().ok()).map(|bytes| bytes.to_vec()))
        })
    }
}
