import io.aeron.Subscription;
import io.aeron.archive.client.*;
import io.aeron.archive.codecs.*;
import java.util.*;
import org.agrona.concurrent.UnsafeBuffer;

/// The behaviours of replication from the main archive to the one that is controlled only over IPC.
class Replications extends Behaviours
{
    private static final String WHOLE = "REPLICATE EXTEND SYNC REPLICATE_END STOP";

    static void aStoppedRecordingIsCopiedHoweverThatIsAskedFor()
    {
        final AeronArchive to = destination();
        final Source source = Source.stopped(TERM + FRAME, 3 * TERM + FRAME);
        final String responses = newResponseChannel();
        to.replicate(source.id, -1, 10, control, null);
        copied(source, to, WHOLE);
        for (final ReplicationParams params : List.of(params().fileIoMaxLength(4096),
            params().replicationChannel(responses).srcResponseChannel(responses), params().replicationSessionId(4711)))
        {
            to.replicate(source.id, 10, control, params);
            copied(source, to, WHOLE);
        }
        equal(signalledId, to.findLastMatchingRecording(0, IPC, source.stream, 4711));
        to.replicate(source.id, 10, control, params().dstRecordingId(signalledId));
        copied(source, to, "SYNC REPLICATE_END");
    }

    static void theRequestsOfOlderClientsAreServed()
    {
        final AeronArchive to = destination();
        final Source source = Source.stopped(0, TERM);
        final UnsafeBuffer plain = new UnsafeBuffer(new byte[256]), tagged = new UnsafeBuffer(new byte[256]);
        plain.wrap(plain, 0, new ReplicateRequestEncoder().wrapAndApplyHeader(plain, 0, new MessageHeaderEncoder())
            .controlSessionId(to.controlSessionId()).correlationId(1).srcRecordingId(source.id).dstRecordingId(-1)
            .srcControlStreamId(10).srcControlChannel(control).liveDestination("").limit());
        tagged.wrap(tagged, 0, new TaggedReplicateRequestEncoder().wrapAndApplyHeader(tagged, 0, new MessageHeaderEncoder())
            .controlSessionId(to.controlSessionId()).correlationId(2).srcRecordingId(source.id).dstRecordingId(-1)
            .channelTagId(-1).subscriptionTagId(-1).srcControlStreamId(10).srcControlChannel(control).liveDestination("").limit());
        for (final UnsafeBuffer request : List.of(plain, tagged))
        {
            await("asked", () -> to.archiveProxy().publication().offer(request) > 0);
            copied(source, to, WHOLE);
        }
    }

    static void aLiveRecordingIsCopiedUpToAPositionAndThenToItsEnd()
    {
        final AeronArchive to = destination();
        final Source source = Source.on(IPC, 0).fill(TERM);
        to.replicate(source.id, 10, control, params().stopPosition(8 * FRAME));
        equal(8 * FRAME, hear(to, "REPLICATE EXTEND REPLICATE_END STOP"));
        to.replicate(source.id, 10, control, params().dstRecordingId(signalledId));
        hear(to, "EXTEND");
        copied(source.fill(3 * TERM).stop(), to, "REPLICATE_END STOP");
    }

    static void anEmptiedRecordingTakesTheShapeOfItsSource()
    {
        final AeronArchive to = destination();
        final Source other = Source.on("aeron:ipc?term-length=262144|mtu=2048|init-term-id=9|alias=" + "x".repeat(300), TERM).fill(SEGMENT).stop();
        to.replicate(Source.stopped(0, TERM).id, 10, control, params());
        hear(to, WHOLE);
        to.truncateRecording(signalledId, 0);
        hear(to, "DELETE");
        to.replicate(other.id, 10, control, params().dstRecordingId(signalledId));
        copied(other, to, "EXTEND SYNC REPLICATE_END STOP");
    }

    static void manyAreCopiedAtOnceToSeveralArchives()
    {
        final List<Source> sources = List.of(Source.stopped(0, TERM), Source.stopped(0, SEGMENT), Source.stopped(0, FRAME));
        final Map<AeronArchive, Source> copies = new LinkedHashMap<>();
        for (final Source source : sources)
        {
            copies.put(destination(), source);
            copies.put(connect(aeron, IPC, IPC), source);
        }
        copies.forEach((to, source) -> to.replicate(source.id, 10, control, params()));
        copies.forEach((to, source) -> copied(source, to, WHOLE));
    }

    static void aCopyMergesWithTheLiveStreamAlsoBeforeDataFlows()
    {
        for (final long before : new long[]{ 0, TERM })
        {
            final AeronArchive to = destination();
            final Source source = Source.on(newCast(), 0).fill(before);
            to.replicate(source.id, 10, control, params().liveDestination(destinationOf(source)));
            hear(to, "REPLICATE EXTEND MERGE REPLICATE_END");
            copied(source.fill(3 * TERM).stop(), to, "STOP");
        }
    }

    static void aTaggedSubscriptionReadsAlongWithAMerge()
    {
        final AeronArchive to = destination();
        final Source source = Source.on(newCast(), 0).fill(8 * FRAME);
        final Subscription along = own(second.addSubscription(
            "aeron:udp?control-mode=manual|rejoin=false|tags=333,777|session-id=" + source.publication.sessionId(), source.stream));
        to.taggedReplicate(source.id, -1, 333, 777, 10, control, destinationOf(source));
        hear(to, "REPLICATE EXTEND MERGE REPLICATE_END");
        final Reader reader = new Reader(0);
        source.fill(16 * FRAME);
        await("all of it", () -> along.poll(reader, 64) >= 0 && reader.position == source.end);
        copied(source.stop(), to, "STOP");
    }

    static void whatCannotBeCopiedIsRefused()
    {
        final AeronArchive to = destination();
        final long id = Source.stopped(0, FRAME).id;
        final String responses = newResponseChannel();
        refused(5, "unknown destination recording id 4711", () -> to.replicate(id, 4711, 10, control, null));
        refused(0, "response channels can't be used with live destinations",
            () -> to.replicate(id, 10, control, params().replicationChannel(responses).liveDestination(ANY_PORT)));
        refused(0, "response channels can't be used with tagged replication",
            () -> to.replicate(id, 10, control, params().replicationChannel(responses).channelTagId(5)));
        fails(5, "unknown src recording id 4711", 4711, control, params());
        fails(0, "fileIoMaxLength (1407) is less than", id, control, params().fileIoMaxLength(1407));
        fails(14, "Replication connection failed", id, "aeron:udp?endpoint=127.0.0.1:70000", params());
    }

    static void theSourceIsShownCredentials()
    {
        // Only an authenticated client learns that the recording does not exist.
        fails(5, "unknown src recording id 0", 0, guarded, params().encodedCredentials("ann:secret".getBytes()));
        fails(14, "authentication rejected", 0, guarded, params());
        fails(14, "Replication does not support challenge/response authentication", 0, guarded, params().encodedCredentials("bob".getBytes()));
    }

    private static AeronArchive destination()
    {
        return connect(second, IPC, IPC);
    }

    private static ReplicationParams params()
    {
        return new ReplicationParams();
    }

    private static void copied(final Source source, final AeronArchive to, final String signals)
    {
        hear(to, signals);
        equal(describe(archive, source.id), describe(to, signalledId));
        Reader.of(to, signalledId, to.getStartPosition(signalledId), -1).endsAt(source.end);
    }

    private static void fails(final int code, final String words, final long id, final String from, final ReplicationParams params)
    {
        final AeronArchive to = destination();
        to.replicate(id, 10, from, params);
        refused(code, words, () -> hear(to, "nothing"));
        hear(to, "REPLICATE_END");
    }
}
