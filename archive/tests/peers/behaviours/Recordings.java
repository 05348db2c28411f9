import io.aeron.archive.client.*;
import java.util.*;

/// The behaviours of sessions, recording, extending and listing.
class Recordings extends Behaviours
{
    static void aClientThatNeverPollsHoldsUpNoOther()
    {
        final Source source = Source.on("aeron:ipc?alias=" + "x".repeat(900), 0).stop();
        for (final String responses : List.of(IPC, "aeron:udp?endpoint=" + newEndpoint(), newResponseChannel()))
        {
            final String requests = responses.equals(IPC) ? IPC : control;
            connect(aeron, requests, responses);
            final AeronArchive busy = connect(aeron, requests, responses);
            for (int heard = 0; heard < 2 * TERM; heard += 1800)
            {
                contains("xxx", describe(busy, source.id));
            }
        }
    }

    static void streamsOfAnyShapeAreRecordedExtendedAndReplayed()
    {
        for (final boolean isExclusive : new boolean[]{ true, false })
        {
            final String base = isExclusive ? "aeron:ipc?term-length=262144|mtu=512|init-term-id=-3" : IPC;
            final long start = 5 * TERM + 4128;
            final Source source = new Source(base, newStream(), start, isExclusive).publish(70, 3000).stop();
            equal(false, archive.tryStopRecordingByIdentity(source.id));
            source.resume(source.end).publish(70, 777).recorded();
            equal(true, archive.tryStopRecordingByIdentity(source.id));
            equal(source.end, hear(archive, "STOP"));
            Reader.of(archive, source.id, start, -1).endsAt(source.end);
        }
    }

    static void idsBeginAgainInADirectoryThatWasEmptied()
    {
        Source.stopped(0, FRAME);
        order("STOP");
        Arrays.stream(directory.listFiles()).forEach(java.io.File::delete);
        startArchive();
        equal(0, Source.stopped(FRAME, TERM).id);
        Reader.of(archive, 0, FRAME, -1).endsAt(TERM);
    }

    static void listingsFilterAndPassOverWhatWasPurged()
    {
        final int stream = newStream();
        final List<Long> ids = new ArrayList<>(), listed = new ArrayList<>();
        for (final String alias : List.of("red", "red", "green", "red"))
        {
            ids.add(new Source("aeron:ipc?alias=" + alias + "x".repeat(2000), stream, 0, true).stop().id);
        }
        final long purged = ids.remove(1);
        archive.purgeRecording(purged);
        final RecordingDescriptorConsumer note = (a, b, id, d, e, f, g, h, i, j, k, l, m, n, original, p) ->
        {
            contains("x".repeat(2000), original);
            listed.add(id);
        };
        equal(3, archive.listRecordings(ids.get(0), 9, note));
        equal(ids, listed);
        listed.clear();
        equal(0, archive.listRecording(purged, note));
        equal(1, archive.listRecordings(purged, 1, note));
        equal(2, archive.listRecordingsForUri(Long.MIN_VALUE, 9, "alias=red", stream, note));
        equal(0, archive.listRecordingsForUri(0, 9, "alias=red", stream + 1, note));
        equal(List.of(ids.get(1), ids.get(0), ids.get(2)), listed);
    }
}
