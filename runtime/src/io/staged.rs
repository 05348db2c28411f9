//! Read access to the datagrams that an agent has queued for sending, for traffic logging.

use std::net::SocketAddr;

use super::net::{NetOp, NetOut, Payload};

impl NetOut {
    /// Calls `visit` for each datagram queued in this duty cycle, with as many of its first bytes
    /// as fit into `head`, its full length, and its destination (`None` on a connected socket).
    pub fn peek_staged(
        &self,
        head: &mut [u8],
        mut visit: impl FnMut(&[u8], usize, Option<SocketAddr>),
    ) {
        let most = head.len();
        for operation in &self.staged {
            let NetOp::Send(send) = operation else {
                continue;
            };
            match &send.payload {
                Payload::Small { at, len } => {
                    visit(&self.small[*at..][..most.min(*len)], *len, send.to);
                }
                Payload::Span(span) => {
                    let segment = send.segment.map_or_else(|| span.len(), usize::from).max(1);
                    for at in (0..span.len()).step_by(segment) {
                        let len = segment.min(span.len() - at);
                        let head = &mut head[..most.min(len)];
                        if span.region().read(span.offset() + at, head).is_ok() {
                            visit(head, len, send.to);
                        }
                    }
                }
            }
        }
    }
}
