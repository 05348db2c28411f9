// A member and its client run in this program's `epoll` loop, beside a socket of the program's own.
// The length of each datagram on that socket is added to a replicated total.
use std::{error::Error, mem::MaybeUninit};

use rustix::event::epoll::{self, CreateFlags, EventData, EventFlags};
use taranis::node::{NodeSettings, Supervisor};
use taranis::typed::{Context, Data, Gateway, Service, Typed};
use taranis::{CycleStatus, Now, cluster::Rejection};

const MEMBERS: &str = "0,localhost:9002,localhost:9003,localhost:9004,localhost:0,localhost:8010";

#[derive(Clone, Default, Data)]
struct Total(u64);

impl Service for Total {
    type Request = u64;
    type Response = u64;
    type Query = ();
    type Answer = ();
    type Event = ();

    fn apply(&mut self, _: &mut Context<'_, '_, Self>, amount: u64) -> Result<u64, Rejection> {
        self.0 = self.0.checked_add(amount).ok_or("the total is too large")?;
        Ok(self.0)
    }
}

fn main() -> Result<(), Box<dyn Error>> {
    let settings = NodeSettings::default().with_members(MEMBERS.parse()?);
    let settings = settings.with_env()?;
    #[expect(clippy::disallowed_types, reason = "the socket is the program's own")]
    let socket = std::net::UdpSocket::bind("127.0.0.1:0")?;
    socket.set_nonblocking(true)?;
    println!("send datagrams to {}", socket.local_addr()?);
    let (epoll, mut events) = (
        epoll::create(CreateFlags::CLOEXEC)?,
        [MaybeUninit::uninit(); 2],
    );
    let (key, flags) = (EventData::new_u64(0), EventFlags::IN | EventFlags::ET);
    epoll::add(&epoll, &socket, key, flags)?;
    let reason = Supervisor::new()?.run(|builder| {
        let builder = builder.with_member(&settings, Typed::<Total>::default())?;
        let mut node = builder.invoke_data_path(&settings.process)?;
        let mut gateway = Gateway::<Total>::on_node(&node, 64)?;
        epoll::add(&epoll, node.descriptor()?, key, flags)?;
        while node.cycle()? != CycleStatus::Ended && !node.is_stopping() {
            let now = Now::read();
            gateway.poll(now, |amount, total| println!("added {amount}: {total:?}"))?;
            while gateway.next_number().is_some()
                && let Ok(length) = socket.recv(&mut [0; 1_500])
            {
                gateway.send(length as u64, now)?;
            }
            let timeout = node.prepare_to_wait()?.min(gateway.prepare_to_wait(now));
            let timeout = timeout.try_into()?;
            let wait = || epoll::wait(&epoll, &mut events, Some(&timeout)).map(drop);
            rustix::io::retry_on_intr(wait)?;
        }
        drop(gateway);
        Ok::<_, Box<dyn Error>>(node.wait()?)
    })?;
    println!("ended by {}", reason.why);
    Ok(())
}
