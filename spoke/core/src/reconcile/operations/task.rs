//! Runs an operation inside the agent's synchronous steps, without a runtime.
//!
//! An operation borrows nothing from the reconciler. It awaits [`Task::step`] to use the state, which continues at once, and
//! [`Task::send`] for a request, which continues with the response.
//!
//! **Invariant:** the state changes only during a `send`. Anything may change then, so the next step checks its conditions again.

use std::any::Any;
use std::fmt;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Poll, Waker};

use super::ObjectHandler;
use crate::port::{Op, Outcome};
use crate::reconcile::request::Action;

type Reply = Box<dyn Any + Send + Sync>;
type StepFn = Box<dyn FnOnce(&mut ObjectHandler<'_>) -> Reply + Send + Sync>;

enum Message {
    Step(StepFn),
    Send(Action, Box<Op>),
    Reply(Reply),
}

/// An operation's connection to the reconciler.
#[derive(Clone, Default)]
pub(in crate::reconcile) struct Task(Arc<Mutex<Option<Message>>>);

impl Task {
    pub(super) fn step<T: Send + Sync + 'static>(
        &self,
        step: impl FnOnce(&mut ObjectHandler<'_>) -> T + Send + Sync + 'static,
    ) -> impl Future<Output = T> {
        self.exchange(Message::Step(Box::new(|handler| Box::new(step(handler)))))
    }

    /// A step that also gets a value which the operation needs again.
    pub(super) fn step_with<A: Send + Sync + 'static, T: Send + Sync + 'static>(
        &self,
        value: &Arc<A>,
        step: impl FnOnce(&mut ObjectHandler<'_>, &A) -> T + Send + Sync + 'static,
    ) -> impl Future<Output = T> {
        let value = Arc::clone(value);
        self.step(move |handler| step(handler, &value))
    }

    pub(super) fn send(&self, action: Action, op: Op) -> impl Future<Output = Outcome> {
        self.exchange(Message::Send(action, Box::new(op)))
    }

    fn exchange<T: 'static>(&self, message: Message) -> impl Future<Output = T> {
        let mut unsent = Some(message);
        poll_fn(move |_| match self.swap(unsent.take()) {
            Some(Message::Reply(reply)) => reply.downcast().map_or(Poll::Pending, |value| Poll::Ready(*value)),
            _ => Poll::Pending,
        })
    }

    fn swap(&self, message: Option<Message>) -> Option<Message> {
        std::mem::replace(&mut self.0.lock().unwrap_or_else(PoisonError::into_inner), message)
    }
}

/// An operation that has begun. Its request in flight owns it.
pub(in crate::reconcile) struct Running {
    task: Task,
    future: Pin<Box<dyn Future<Output = Option<()>> + Send + Sync>>,
}

impl Running {
    pub(in crate::reconcile) fn start<F>(handler: &mut ObjectHandler<'_>, operation: impl FnOnce(Task) -> F)
    where
        F: Future<Output = Option<()>> + Send + Sync + 'static,
    {
        let task = Task::default();
        Self { future: Box::pin(operation(task.clone())), task }.run(handler);
    }

    pub(in crate::reconcile) fn resume(self, handler: &mut ObjectHandler<'_>, outcome: Outcome) {
        handler.update_object(|object| object.requests.on_response());
        self.task.swap(Some(Message::Reply(Box::new(outcome))));
        self.run(handler);
    }

    /// Runs until the next request, or the end.
    fn run(mut self, handler: &mut ObjectHandler<'_>) {
        while self.future.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending() {
            match self.task.swap(None) {
                Some(Message::Step(step)) => drop(self.task.swap(Some(Message::Reply(step(handler))))),
                Some(Message::Send(action, op)) => return handler.send(action, *op, self),
                Some(Message::Reply(_)) | None => return,
            }
        }
    }
}

impl fmt::Debug for Running {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Running").finish_non_exhaustive()
    }
}
