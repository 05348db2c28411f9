//! A client with a window that records all it hears, and a service that answers as each request says.

use super::*;

/// What the service does with a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Wish {
    /// It sends a response of this length.
    Send(u16),
    /// It offers two short responses.
    OfferTwo,
    /// It offers a long response once, whatever comes of that.
    OfferOnce,
    Reject,
    Ignore,
}

/// What a client has heard, with the number of the request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Heard {
    Response(u64),
    /// The number is 0 if the reason was not kept.
    Rejection(u64),
    Lost(u64),
}

/// Returns what a client hears of these requests if nothing is lost.
pub(super) fn outcomes(numbers: RangeInclusive<u64>, wish: fn(u64) -> Wish) -> Vec<Heard> {
    let outcome = |number| match wish(number) {
        Wish::Send(_) | Wish::OfferOnce => vec![Heard::Response(number)],
        Wish::OfferTwo => vec![Heard::Response(number); 2],
        Wish::Reject => vec![Heard::Rejection(number)],
        Wish::Ignore => vec![],
    };
    numbers.flat_map(outcome).collect()
}

/// Counts every request, also one that it rejects, and checks that they come once and in order.
pub(super) fn obliging(counting: Counting) -> Service {
    handling(counting, |counting, cluster, session, _, request| {
        let (number, wish) = request.split_first_chunk().unwrap();
        counting.count.add(1);
        assert_eq!(i64::from_le_bytes(*number), counting.count.get());
        let mut response = [*number, cluster.log_position().to_le_bytes()].concat();
        match *wish {
            [0, low, high] => {
                response.resize(16.max(u16::from_le_bytes([low, high]).into()), 0);
                Ok(session.unwrap().send(cluster, &response)?)
            }
            [1] => (0..2).try_for_each(|_| respond(cluster, session.unwrap(), &response)),
            [2] => Err(Rejection::new(counting.count.get().to_string()).into()),
            [4] => {
                response.resize(8_000, 0);
                _ = session.unwrap().offer(cluster, &response);
                Ok(())
            }
            _ => Ok(()),
        }
    })
}

/// A second service, which responds to the requests that [`obliging`] ignores, and to no others.
pub(super) struct StandIn;

impl ClusteredService for StandIn {
    fn on_session_message(
        &mut self,
        cluster: &mut Cluster<'_>,
        session: Option<ClientSession>,
        _: i64,
        request: &[u8],
    ) -> Handled {
        if let Some((number, [3])) = request.split_first_chunk::<8>() {
            session
                .unwrap()
                .send(cluster, &[*number, [0; 8]].concat())?;
        }
        Ok(())
    }

    fn on_take_snapshot(&mut self, _: &mut Cluster<'_>) -> Result<Snapshot, ServiceError> {
        Ok(Snapshot::InPieces(Box::new(std::iter::empty())))
    }
}

fn request(number: u64, wish: Wish) -> Vec<u8> {
    let wish = match wish {
        Wish::Send(length) => [&[0][..], &length.to_le_bytes()].concat(),
        Wish::OfferTwo => vec![1],
        Wish::Reject => vec![2],
        Wish::Ignore => vec![3],
        Wish::OfferOnce => vec![4],
    };
    [&number.to_le_bytes()[..], &wish].concat()
}

/// A scene's handle to the client.
pub(super) struct Trader {
    /// The number of the last request that it may send, and that it has sent.
    pub(super) allowed: Shared,
    pub(super) sent: Shared,
    /// From this request on, the client is not polled.
    pub(super) last_polled: Shared,
    pub(super) committed: Shared,
    /// The number of responses whose request has shared its entry with a later one.
    pub(super) packed: Shared,
    pub(super) heard: Vec<Heard>,
    news: Receiver<Heard>,
}

impl Trader {
    pub(super) fn start(stage: &mut Stage, window: usize, wish: fn(u64) -> Wish) -> Self {
        let mut context = stage.context();
        context.keep_alive_interval = Nanos(100_000_000);
        let mut client = ClusterClient::new(context.clone())
            .unwrap()
            .with_window(window);
        let ((heard, news), shared) = (channel(), [(); 5].map(|()| Shared::default()));
        let [allowed, sent, last_polled, committed, packed] = shared.clone();
        last_polled.set(i64::MAX);
        stage.start_script(context, "trader", move |link, cycle| {
            let (now, mut work) = (cycle.now, 0);
            let mut hear = |event: ClientEvent<'_>| {
                work += 1;
                let tell = |it| heard.send(it).unwrap();
                match event {
                    ClientEvent::Message { payload, .. } => {
                        let [number, position] = payload.as_chunks().0.first_chunk().unwrap();
                        packed.add(i64::from(i64::from_le_bytes(*position) % 32 != 0));
                        tell(Heard::Response(u64::from_le_bytes(*number)));
                    }
                    ClientEvent::Session { detail, .. } => {
                        if let Some(reason) =
                            detail.strip_prefix(taranis_cluster::client::typed::reasons::REJECTED)
                        {
                            tell(Heard::Rejection(reason.parse().unwrap_or(0)));
                        }
                    }
                    ClientEvent::ResponsesLost { first, last, .. } => {
                        (first..=last).map(Heard::Lost).for_each(tell);
                    }
                    _ => {}
                }
            };
            if sent.get() < last_polled.get() {
                client.poll(&link.aeron, now, &mut hear).unwrap();
            }
            committed.set(client.committed().map_or(-1, u64::cast_signed));
            while let number = sent.get().cast_unsigned() + 1
                && sent.get() < allowed.get()
                && client.offer(&request(number, wish(number)), now).is_ok()
            {
                sent.add(1);
                work += 1;
            }
            work
        });
        let [allowed, sent, last_polled, committed, packed] = shared;
        committed.set(-1);
        stage.until("the client is bound", |_| committed.get() == 0);
        Self {
            allowed,
            sent,
            last_polled,
            committed,
            packed,
            heard: Vec::new(),
            news,
        }
    }

    /// Returns the number of outcomes that the client has heard of.
    pub(super) fn count(&mut self) -> usize {
        self.heard.extend(self.news.try_iter());
        self.heard.len()
    }

    /// Lets the client send up to this request, and waits until it has heard of `count` outcomes in all.
    #[track_caller]
    pub(super) fn trade(&mut self, stage: &mut Stage, last: i64, count: usize) {
        self.allowed.set(last);
        stage.until("all outcomes have arrived", |_| {
            self.count() >= count && self.committed.get() == last
        });
    }
}
