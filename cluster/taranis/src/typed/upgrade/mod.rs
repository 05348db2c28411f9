//! The conversions that a service declares for its previous version.

mod reading;
mod steps;

pub(super) use self::{
    reading::Reading,
    steps::{Steps, VersionStep},
};
use super::{
    adapter::{Earlier, Typed},
    service::{Service, last_version},
    types::Root,
};

/// Makes the service of the earlier versions, which a consumer does not need.
type MakeEarlier<S> = Box<dyn FnOnce() -> Box<dyn Earlier<S>>>;

/// What [`Service::upgrade`] returns. Make it of [`Conversions`]. The default has no earlier version.
pub struct Upgrade<S> {
    pub(super) earlier: Option<MakeEarlier<S>>,
    pub(super) steps: Steps,
}

impl<S> Default for Upgrade<S> {
    fn default() -> Self {
        Self {
            earlier: None,
            steps: Steps::default(),
        }
    }
}

/// The conversions between the version `P` of a service and the next one, `S`.
///
/// Those of the state and of the messages run on every member, so they must be deterministic. A kind of message without
/// conversions works if both versions give its bytes the same meaning, and is otherwise refused. The members keep
/// converting until the next activation, which records the conversions of the build that it finds.
#[must_use]
pub struct Conversions<P, S> {
    state: fn(P) -> S,
    step: VersionStep,
}

impl<P: Service, S: Service> Conversions<P, S> {
    /// Begins with the conversion of the state, which runs at the activation.
    pub fn new(state: fn(P) -> S) -> Self {
        assert_follows::<P, S>();
        Self {
            state,
            step: VersionStep::between::<P, S>(),
        }
    }

    /// Lets clients of the earlier version go on sending requests.
    pub fn with_requests(
        mut self,
        request: fn(P::Request) -> S::Request,
        response: fn(S::Response) -> P::Response,
    ) -> Self {
        self.step.set_forward(Root::Request, request);
        self.step
            .set_back(Root::Response, move |it| Some(response(it)));
        self
    }

    /// Lets them go on sending queries.
    pub fn with_queries(
        mut self,
        query: fn(P::Query) -> S::Query,
        answer: fn(S::Answer) -> P::Answer,
    ) -> Self {
        self.step.set_forward(Root::Query, query);
        self.step.set_back(Root::Answer, move |it| Some(answer(it)));
        self
    }

    /// Lets a consumer of the new version read the earlier events, and converts the notifications of earlier clients.
    /// Those get none for which `notification` returns `None`.
    pub fn with_events(
        mut self,
        event: fn(P::Event) -> S::Event,
        notification: fn(S::Event) -> Option<P::Event>,
    ) -> Self {
        self.step.set_forward(Root::Event, event);
        self.step.set_back(Root::Event, notification);
        self
    }
}

impl<P: Service, S: Service> From<Conversions<P, S>> for Upgrade<S> {
    fn from(conversions: Conversions<P, S>) -> Self {
        let Conversions { state, step, .. } = conversions;
        Self {
            earlier: Some(Box::new(move || Box::new((Typed::<P>::default(), state)))),
            steps: P::upgrade().steps.and(step),
        }
    }
}

/// Does not compile unless `S` has a higher version than all of `P`.
pub(super) const fn assert_follows<P: Service, S: Service>() {
    const {
        assert!(
            S::VERSION > last_version::<P>(),
            "the next service needs a higher VERSION"
        );
    }
}
