// Runs Aeron's C++ client against a running `taranis archive`: it replays an active recording
// alongside the live stream. AERON_DIR names the driver directory. Throws at the first failed
// check.

#include <chrono>
#include <cstdlib>
#include <iostream>
#include <thread>

#include "Aeron.h"
#include "FragmentAssembler.h"
#include "client/archive/AeronArchive.h"

namespace client = aeron::archive::client;

constexpr int MESSAGES = 2000, STREAM = 2001, REPLAY_STREAM = 2002;

static void must(const std::string &what, bool holds) {
    if (!holds) throw std::runtime_error("not so: " + what);
}

template <typename Look> static auto until(const char *what, Look look) {
    const auto deadline = std::chrono::steady_clock::now() + std::chrono::seconds(30);
    for (;; std::this_thread::yield()) {
        if (auto found = look()) return found;
        must(what, std::chrono::steady_clock::now() < deadline);
    }
}

// Aeron's client gives up after three refused offers in a row, so requests must not outrun the driver's conductor.
template <typename Ask> static auto untilAnswered(const char *what, Ask ask) {
    return until(what, [&] { return std::this_thread::sleep_for(std::chrono::milliseconds(1)), ask(); });
}

static std::string message(int number) { return std::to_string(number) + std::string(number * 37 % 3000, 'a' + number % 26); }

struct Reader {
    std::shared_ptr<aeron::Subscription> subscription;
    std::string channel;
    int received = 0;
    aeron::FragmentAssembler assembler{[this](aeron::AtomicBuffer &buffer, int offset, int length, aeron::Header &) {
        must("messages come whole and in order", buffer.getStringWithoutLength(offset, length) == message(received++));
    }};

    Reader(aeron::Aeron &aeron, const char *anyChannel, int stream) {
        const auto subscribing = aeron.addSubscription(anyChannel, stream);
        subscription = until("subscribed", [&] { return aeron.findSubscription(subscribing); });
        until("bound", [&] { return !(channel = subscription->tryResolveChannelEndpointPort()).empty(); });
    }

    bool hasAll() {
        subscription->poll(assembler.handler(), 64);
        return received == MESSAGES;
    }
};

static void follow(aeron::Aeron &aeron, client::AeronArchive &archive, const char *transport, const char *anyChannel) {
    Reader live(aeron, anyChannel, STREAM), replay(aeron, anyChannel, REPLAY_STREAM);
    const auto &channel = live.channel;
    const auto recorder = archive.startRecording(channel, STREAM, client::AeronArchive::LOCAL);
    const auto publishing = aeron.addExclusivePublication(channel, STREAM);
    const auto publication = until("published", [&] { return aeron.findExclusivePublication(publishing); });
    std::int64_t id;
    untilAnswered("recorded", [&] { return (id = archive.findLastMatchingRecording(0, transport, STREAM, publication->sessionId())) >= 0; });
    until("connected", [&] { return live.subscription->isConnected(); });

    client::ReplayParams whole;
    archive.startReplay(id, replay.channel, REPLAY_STREAM, whole);
    const auto bothHaveAll = [&] { return live.hasAll() & replay.hasAll(); };
    for (int number = 0; number < MESSAGES; number++) {
        auto text = message(number);
        const aeron::AtomicBuffer buffer(reinterpret_cast<std::uint8_t *>(text.data()), text.size());
        until("offered", [&] { return !bothHaveAll() && publication->offer(buffer) > 0; });
    }
    until("all received", bothHaveAll);

    archive.stopRecording(recorder);
    untilAnswered("stopped", [&] { return archive.getStopPosition(id) == publication->position(); });
    std::string listed;
    archive.listRecording(id, [&](client::RecordingDescriptor &one) { listed = one.m_originalChannel; });
    must("listed as " + channel, listed == channel);
    std::cout << "C++, " << transport << ": " << replay.received << " messages received, recorded, listed and replayed\n";
}

int main() {
    // Unlike the C client, the C++ client does not read AERON_DIR itself.
    const char *directory = std::getenv("AERON_DIR");
    must("AERON_DIR is set", directory != nullptr);
    aeron::Context driver;
    const auto aeron = aeron::Aeron::connect(driver.aeronDir(directory));
    client::Context context;
    context.aeron(aeron).controlRequestChannel("aeron:ipc").controlResponseChannel("aeron:ipc");
    const auto archive = client::AeronArchive::connect(context);
    follow(*aeron, *archive, "ipc", "aeron:ipc");
    follow(*aeron, *archive, "udp", "aeron:udp?endpoint=127.0.0.1:0");
}
