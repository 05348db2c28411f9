//! The receiver's requests for images, from the SETUP frame until the log buffer is mapped and the
//! image exists (spec 03 §4.4, 04 §2.11).

use taranis_runtime::{
    cycle::Cycle,
    io::{BlockingOps, Outcome, Ticket},
    mem::RegionMapper,
    readiness::Readiness,
    scheduler::Probe,
};

use super::{add_image::NewImage, images::Images, subscriptions::Subscriptions};
use crate::{
    cnc::Cnc,
    driver::{
        conductor::{
            commands::reply::Refusal, completions::Completions, context::Context,
            endpoints::receive::ReceiveEndpoints, storage::NewLog,
        },
        delegates::{ImageRequest, ToReceiver},
        receiver::dispatcher,
    },
};

/// The maximum number of images whose log buffers are created concurrently.
const IMAGES_AT_ONCE: usize = 8;

/// The requests whose images do not exist yet.
pub(crate) struct ImageRequests {
    /// The source of correlation ids.
    cnc: Cnc,
    mapping: Vec<Mapping>,
    /// A request that cannot start until one of the others has its log buffer.
    waiting: Option<Box<ImageRequest>>,
}

/// An image whose log is being mapped.
#[derive(Debug)]
struct Mapping {
    request: Box<ImageRequest>,
    correlation_id: i64,
    ticket: Ticket,
}

/// The components that the creation of an image involves.
pub(crate) struct ImageTables<'a> {
    pub(crate) images: &'a mut Images,
    pub(crate) subscriptions: &'a mut Subscriptions,
    pub(crate) endpoints: &'a mut ReceiveEndpoints,
}

impl ImageRequests {
    pub(crate) fn new(cnc: Cnc) -> Self {
        Self {
            cnc,
            mapping: Vec::new(),
            waiting: None,
        }
    }

    /// Returns whether a request has to wait. Later events from the receiver stay queued behind it.
    pub(crate) fn is_blocked(&self) -> bool {
        self.waiting.is_some()
    }

    /// Starts to create the log buffer for a request, unless it is invalid or no longer needed.
    pub(crate) fn begin(
        &mut self,
        context: &mut Context,
        tables: &ImageTables<'_>,
        cycle: &mut Cycle<'_>,
        request: Box<ImageRequest>,
    ) {
        let key = |it: &ImageRequest| (it.endpoint, it.setup.stream_id, it.setup.session_id);
        let is_same = |one: &Mapping| key(&one.request) == key(&request);
        if self.mapping.len() == IMAGES_AT_ONCE || self.mapping.iter().any(is_same) {
            self.waiting = Some(request);
            return;
        }
        // The image exists if a subscription that was added during its creation made the receiver
        // repeat the request.
        let wanted = tables.wanted(&request);
        let Some(new) = wanted.filter(|_| !tables.images.serves(&request)) else {
            return forget(context, &request);
        };
        let receive_buffer = tables.endpoints.receive_buffer(request.endpoint);
        let len = match new.check(&context.settings, receive_buffer) {
            Ok(len) => len,
            Err(refusal) => return fail(context, &request, &refusal),
        };
        let correlation_id = self.cnc.next_correlation_id();
        let log = NewLog {
            id: correlation_id,
            path: context.logs.image_path(correlation_id),
            len,
            is_sparse: new.subscription.params.is_sparse,
        };
        let created = context.create_log(log, RegionMapper::of(cycle));
        match created.map(|blocking_op| BlockingOps::of(cycle).ask(blocking_op)) {
            Ok(Ok(ticket)) => self.mapping.push(Mapping {
                request,
                correlation_id,
                ticket,
            }),
            // The queue of blocking operations is full, so give up on this image. The sender's next
            // SETUP requests it again.
            Ok(Err(_)) => {
                context.logs.cancel(correlation_id);
                forget(context, &request);
            }
            Err(refusal) => fail(context, &request, &refusal),
        }
    }

    /// Creates at most one image whose log buffer is mapped, and retries the waiting request.
    /// Returns the work count.
    pub(crate) fn poll(
        &mut self,
        context: &mut Context,
        tables: &mut ImageTables<'_>,
        cycle: &mut Cycle<'_>,
        completions: &mut Completions,
    ) -> usize {
        let mut all = self.mapping.iter().enumerate();
        let done = all.find_map(|(at, one)| Some((at, completions.take(one.ticket)?)));
        let work = usize::from(done.is_some());
        if let Some((at, outcome)) = done {
            let mapped = self.mapping.remove(at);
            if let Err(refusal) = tables.create(context, &mapped, outcome) {
                fail(context, &mapped.request, &refusal);
            }
        }
        if let Some(request) = self.waiting.take() {
            self.begin(context, tables, cycle, request);
        }
        work
    }
}

impl ImageTables<'_> {
    /// Returns `None` if no subscription wants the session any more.
    fn wanted<'a>(&'a self, request: &'a ImageRequest) -> Option<NewImage<'a>> {
        let (stream_id, session_id) = (request.setup.stream_id, request.setup.session_id);
        Some(NewImage {
            request,
            subscription: self.subscriptions.oldest_reader(
                request.endpoint,
                stream_id,
                session_id,
            )?,
            channel: self.endpoints.channel(request.endpoint)?,
        })
    }

    /// Creates an image on its mapped log buffer. The image is fully initialised before it is
    /// announced to clients.
    fn create(
        &mut self,
        context: &mut Context,
        mapped: &Mapping,
        outcome: Outcome,
    ) -> Result<(), Refusal> {
        let (request, id) = (&*mapped.request, mapped.correlation_id);
        let region = context.logs.mapped(id, outcome)?;
        let made = self
            .wanted(request)
            .map(|new| new.init(context, id, &region));
        if !matches!(made, Some(Ok(_))) {
            context.free_log(context.logs.image_path(id), region);
        }
        let Some((image, seed)) = made.transpose()? else {
            forget(context, request);
            return Ok(());
        };
        self.images.insert(context, image);
        self.endpoints.hold(request.endpoint);
        if let Some(source) = self.images.source(id) {
            self.subscriptions.link_all(context, source);
        }
        context
            .to_receiver
            .send(ToReceiver::AddImage(Box::new(seed)));
        Ok(())
    }
}

fn fail(context: &mut Context, request: &ImageRequest, refusal: &Refusal) {
    context.record(refusal);
    forget(context, request);
}

/// Notifies the receiver that a SETUP produced no image, so that the next SETUP tries again.
fn forget(context: &mut Context, request: &ImageRequest) {
    context.to_receiver.send(ToReceiver::Forget {
        endpoint: request.endpoint,
        stream_id: request.setup.stream_id,
        session_id: request.setup.session_id,
        what: dispatcher::State::InitInProgress,
    });
}

impl Readiness for ImageRequests {
    #[inline]
    fn has_input(&mut self, _: Probe) -> bool {
        !self.mapping.is_empty() || self.waiting.is_some()
    }

    fn waits_for(&self, ticket: Ticket) -> bool {
        self.mapping.iter().any(|one| one.ticket == ticket)
    }
}
