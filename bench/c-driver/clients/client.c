// Runs Aeron's C client against a running `taranis archive`: it publishes, subscribes, records,
// lists and replays. AERON_DIR names the driver directory. Exits with status 1 at the first failed
// check.

#include <sched.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "aeronc.h"
#include "client/aeron_archive.h"

#define MUST(holds) \
    do { \
        if (!(holds)) { \
            fprintf(stderr, "%s:%d: not so: %s\n%s\n", __FILE__, __LINE__, #holds, aeron_errmsg()); \
            exit(1); \
        } \
    } while (0)
#define OK(call) MUST((call) >= 0)
#define UNTIL(holds) \
    for (int64_t deadline = aeron_nano_clock() + 30000000000; !(holds); sched_yield()) MUST(aeron_nano_clock() < deadline)
// Aeron's client gives up after three refused offers in a row, so requests must not outrun the driver's conductor.
#define UNTIL_ANSWERED(holds) UNTIL((usleep(1000), holds))

enum { MESSAGES = 2000, LONGEST = 3000, CHANNEL_MAX = 256, STREAM = 1001, REPLAY_STREAM = 1002 };

static aeron_t *aeron;
static aeron_archive_t *archive;
static aeron_fragment_assembler_t *assembler;
static int received;

// Writes message `number` and returns its length. Half of the messages need more than one frame.
static size_t fill(uint8_t *message, int number) {
    size_t length = 1 + number * 37 % LONGEST;
    for (size_t at = 0; at < length; at++) message[at] = (uint8_t)(number + at);
    return length;
}

static void on_message(void *unused, const uint8_t *message, size_t length, aeron_header_t *header) {
    uint8_t expected[LONGEST];
    MUST(length == fill(expected, received++) && memcmp(message, expected, length) == 0);
}

static bool has_all(aeron_subscription_t *subscription) {
    OK(aeron_subscription_poll(subscription, aeron_fragment_assembler_handler, assembler, 64));
    return received == MESSAGES;
}

static void on_recording(aeron_archive_recording_descriptor_t *recording, void *last) {
    *(aeron_archive_recording_descriptor_t *)last = *recording;
}

// Returns whether the newest recording has this session id.
static bool is_listed(int32_t session_id, aeron_archive_recording_descriptor_t *last) {
    int32_t count;
    OK(aeron_archive_list_recordings(&count, archive, 0, 100, on_recording, last));
    return count > 0 && last->session_id == session_id;
}

// Adds a subscription, and writes its channel with the resolved port to `channel`.
static aeron_subscription_t *subscribe(const char *any_channel, int32_t stream, char *channel) {
    aeron_async_add_subscription_t *subscribing;
    aeron_subscription_t *subscription = NULL;
    OK(aeron_async_add_subscription(&subscribing, aeron, any_channel, stream, NULL, NULL, NULL, NULL));
    UNTIL(aeron_async_add_subscription_poll(&subscription, subscribing) != 0);
    MUST(subscription != NULL);
    UNTIL(aeron_subscription_try_resolve_channel_endpoint_port(subscription, channel, CHANNEL_MAX) > 0);
    return subscription;
}

static void round_trip(const char *transport, const char *any_channel) {
    char channel[CHANNEL_MAX];
    aeron_subscription_t *live = subscribe(any_channel, STREAM, channel);
    aeron_async_add_publication_t *publishing;
    aeron_publication_t *publication = NULL;
    aeron_archive_recording_descriptor_t recording;
    int64_t subscription_id, replay_id, end, recorded;
    OK(aeron_archive_start_recording(&subscription_id, archive, channel, STREAM, AERON_ARCHIVE_SOURCE_LOCATION_LOCAL, false));
    OK(aeron_async_add_publication(&publishing, aeron, channel, STREAM));
    UNTIL(aeron_async_add_publication_poll(&publication, publishing) != 0);
    MUST(publication != NULL);
    int32_t session_id = aeron_publication_session_id(publication);
    UNTIL_ANSWERED(is_listed(session_id, &recording) && aeron_subscription_is_connected(live));

    received = 0;
    for (int number = 0; number < MESSAGES; number++) {
        uint8_t message[LONGEST];
        size_t length = fill(message, number);
        UNTIL(!has_all(live) && (end = aeron_publication_offer(publication, message, length, NULL, NULL)) > 0);
    }
    UNTIL(has_all(live));
    UNTIL_ANSWERED(aeron_archive_get_max_recorded_position(&recorded, archive, recording.recording_id) == 0 && recorded == end);
    OK(aeron_archive_stop_recording_subscription(archive, subscription_id));
    UNTIL_ANSWERED(is_listed(session_id, &recording) && recording.stop_position == end);
    MUST(recording.start_position == 0 && recording.stream_id == STREAM);

    aeron_archive_replay_params_t whole;
    OK(aeron_archive_replay_params_init(&whole));
    aeron_subscription_t *replay = subscribe(any_channel, REPLAY_STREAM, channel);
    OK(aeron_archive_start_replay(&replay_id, archive, recording.recording_id, channel, REPLAY_STREAM, &whole));
    received = 0;
    UNTIL(has_all(replay));
    printf("C, %s: %d messages received, recorded, listed and replayed\n", transport, received);
}

int main(void) {
    aeron_context_t *context;
    aeron_archive_context_t *archive_context;
    OK(aeron_context_init(&context));
    OK(aeron_init(&aeron, context));
    OK(aeron_start(aeron));
    OK(aeron_fragment_assembler_create(&assembler, on_message, NULL));
    OK(aeron_archive_context_init(&archive_context));
    OK(aeron_archive_context_set_aeron(archive_context, aeron));
    OK(aeron_archive_context_set_control_request_channel(archive_context, "aeron:ipc"));
    OK(aeron_archive_context_set_control_response_channel(archive_context, "aeron:udp?endpoint=127.0.0.1:0"));
    OK(aeron_archive_connect(&archive, archive_context));

    round_trip("ipc", "aeron:ipc");
    round_trip("udp", "aeron:udp?endpoint=127.0.0.1:0");
    int64_t position;
    MUST(aeron_archive_get_stop_position(&position, archive, 4711) < 0 && strstr(aeron_errmsg(), "unknown recording id: 4711"));

    OK(aeron_archive_close(archive));
    OK(aeron_close(aeron));
    return 0;
}
