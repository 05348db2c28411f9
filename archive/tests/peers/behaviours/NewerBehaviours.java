import io.aeron.archive.client.*;

/// The behaviours that need the client of Aeron 1.51 or later. The arguments and output are the
/// same as for `Behaviours`.
public class NewerBehaviours extends Behaviours
{
    public static void main(final String[] args) throws Exception
    {
        run(args, NewerBehaviours.class, Followers.class, Reconnections.class);
    }

    static void anEmptyRecordingCanOnlyBeFollowed()
    {
        final Source live = Source.on(IPC, 0);
        for (final long id : new long[]{ live.id, Source.stopped(0, 0).id })
        {
            refused(15, "length must be non-zero", () -> archive.startReplay(id, -1, AeronArchive.REPLAY_ALL_AND_STOP, IPC, 1));
        }
        final Reader follower = Reader.of(archive, live.id, 0, -1);
        follower.reaches(live.fill(3 * TERM).end);
        Reader.of(archive, live.id, 0, AeronArchive.REPLAY_ALL_AND_STOP).endsAt(live.end);
        follower.endsAt(live.fill(4 * TERM).stop().end);
    }

    static void aChannelIsUpdatedAndFound()
    {
        final Source source = Source.stopped(0, FRAME);
        final String channel = "aeron:ipc?alias=" + "longer".repeat(40);
        final int session = source.publication.sessionId();
        equal(-1, archive.findLastMatchingRecording(0, channel, source.stream, session));
        archive.updateChannel(source.id, channel);
        contains("]" + channel, describe(archive, source.id));
        equal(source.id, archive.findLastMatchingRecording(0, channel, source.stream, session));
        equal(-1, archive.findLastMatchingRecording(source.id + 1, channel, source.stream, session));
        refused(0, "RECORDING_UNKNOWN", () -> archive.updateChannel(4711, channel));
    }

    static void noChannelIsUpdatedDuringAListing()
    {
        final long first = Source.stopped(0, 0).id;
        for (int count = 0; count < 80; count++)
        {
            Source.on("aeron:ipc?alias=" + "x".repeat(3000), 0).stop();
        }
        // The descriptors exceed the window and the queue, and the client reads none of them until
        // the last request has taken effect.
        final AeronArchive slow = connect(aeron, IPC, IPC);
        final long session = slow.controlSessionId();
        await("list", () -> slow.archiveProxy().listRecordings(first, 99, 1, session));
        await("update", () -> slow.archiveProxy().updateChannel(first + 1, IPC, 2, session));
        await("purge", () -> slow.archiveProxy().purgeRecording(first, 3, session));
        await("purged", () -> describe(archive, first).isEmpty());
        refused(ArchiveException.ACTIVE_LISTING, "active listing already in progress", () -> hear(slow, "DELETE"));
    }
}
