"""Clients that bid in the example auction, and the record of what the cluster has answered."""

import random
import struct
import subprocess
import threading

from guest import TIMEOUT, expect

# Bids of up to these lengths share a page, fill several pages, and are fragmented.
LENGTHS = [24, 100, 1_000, 12_000]
MASK = (1 << 64) - 1


class Loss(AssertionError):
    """The cluster no longer has a bid that it has answered."""


class Ledger:
    """The answered bids, by the sequence number that the auction has given them."""

    def __init__(self):
        self.bids, self.lock = {}, threading.Lock()

    def add(self, bid, answer):
        expect(answer[:8] == bid[:8], "an answer has the id of its bid")
        (number,) = struct.unpack_from("<q", answer, 32)
        with self.lock:
            if self.bids.setdefault(number, bid) is not bid:
                raise Loss(f"Two bids were answered as number {number}, so the first was lost.")

    def highest(self):
        with self.lock:
            return max(self.bids, default=0)

    def verify(self, count, digest):
        """Compares the auction's counters with the record. No bid may be waiting for its answer."""
        is_complete = sorted(self.bids) == list(range(1, count + 1))
        expect(is_complete, f"the auction's {count} bids are the {len(self.bids)} answered ones")
        # This is `digest` in cluster/src/demo/auction/bid.rs, which covers every byte of every bid.
        expected = 0
        for number, bid in sorted(self.bids.items()):
            words = [word for (word,) in struct.iter_unpack("<Q", bid + bytes(-len(bid) % 8))]
            for word in [number, words[0], len(bid), *words]:
                expected = (((expected << 5 | expected >> 59) & MASK) ^ word) * 0x517CC1B727220A95 & MASK
        if digest & MASK != expected:
            raise Loss(f"The auction's digest is {digest & MASK:x}, but that of the answered bids is {expected:x}.")


def new_bid(bid_id, rng):
    length = rng.choice(LENGTHS)
    return struct.pack("<q", bid_id) + rng.randbytes(rng.randint(16, length - 8))


class Bidder(threading.Thread):
    """One `taranis request --exactly-once`, which outlives the machine's restarts.

    While `may_bid` is set, it sends its next bid as soon as it has an answer.
    """

    def __init__(self, client, ledger, seed):
        super().__init__(daemon=True)
        self.ledger, self.rng = ledger, random.Random(seed)
        self.may_bid, self.is_idle = threading.Event(), threading.Event()
        self.answers, self.error = 0, None
        self.process = subprocess.Popen(
            [*client, "request", "--exactly-once", "--hex", "--timeout", str(2 * TIMEOUT), "--log-level", "error"],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            text=True,
        )
        self.start()

    def run(self):
        try:
            while True:
                if not self.may_bid.is_set():
                    self.is_idle.set()
                    self.may_bid.wait()
                    self.is_idle.clear()
                self.bid()
        except (AssertionError, OSError, ValueError, struct.error) as error:
            self.error = error

    def bid(self):
        # The auction takes so low an id for a new bid in each session, so it would not hide a duplicate.
        bid = new_bid(self.answers, self.rng)
        print(bid.hex(), file=self.process.stdin, flush=True)
        answer = self.process.stdout.readline()
        if not answer:
            raise AssertionError(f"A client has ended: {self.process.stderr.read()}")
        self.ledger.add(bid, bytes.fromhex(answer))
        self.answers += 1

    def checked(self):
        if self.error:
            raise self.error
        return self

    def close(self):
        self.process.kill()
        self.process.wait()
