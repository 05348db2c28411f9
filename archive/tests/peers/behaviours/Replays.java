import io.aeron.*;
import io.aeron.archive.client.*;
import java.io.*;

/// The behaviours at the start and end of a replay.
class Replays extends Behaviours
{
    static void aBoundIsFollowed()
    {
        final Source source = Source.stopped(0, SEGMENT);
        final Counter bound = own(aeron.addCounter(10_001, "bound"));
        final Reader reader = Reader.of(aeron, 0, stream -> archive.startBoundedReplay(source.id, 0, SEGMENT, bound.id(), IPC, stream));
        for (final long limit : new long[]{ FRAME, TERM + FRAME, SEGMENT })
        {
            bound.set(limit);
            reader.reaches(limit);
        }
        reader.endsAt(SEGMENT);
    }

    static void replaysAreStoppedOneByOneOrAll()
    {
        final long id = Source.stopped(0, 3 * TERM).id;
        final long[] replay = new long[1];
        final Reader one = Reader.of(aeron, 0, stream -> replay[0] = archive.startReplay(id, 0, -1, IPC, stream));
        final Reader two = Reader.of(archive, id, 0, -1), three = Reader.of(archive, id, TERM, -1);
        archive.stopReplay(replay[0]);
        one.isRevoked();
        archive.stopReplay(replay[0]);
        refused(2, "cannot purge recording with active replay " + id, () -> archive.purgeRecording(id));
        archive.stopAllReplays(id);
        equal(2, archive.purgeRecording(id));
        two.isRevoked();
        three.isRevoked();
    }

    static void aTruncationEndsReplays()
    {
        final long id = Source.stopped(0, 3 * TERM).id;
        final Reader reader = Reader.of(archive, id, 0, -1);
        archive.truncateRecording(id, 0);
        reader.isRevoked();
        equal(0, archive.getStopPosition(id));
        await("no replay is counted", () -> counted(archive, 112) == 0);
    }

    static void readsAreNoShorterThanTheMtu()
    {
        final long id = Source.stopped(0, TERM).id;
        refused(0, "fileIoMaxLength=1407 < mtuLength=1408", () -> archive.startReplay(id, IPC, 1, new ReplayParams().fileIoMaxLength(1407)));
        Reader.of(aeron, 0, stream -> archive.startReplay(id, IPC, stream, new ReplayParams().fileIoMaxLength(1408))).endsAt(TERM);
    }

    static void aChangedByteIsNotReplayed() throws IOException
    {
        final long id = Source.stopped(0, TERM).id;
        try (RandomAccessFile file = new RandomAccessFile(new File(directory, id + "-0.rec"), "rw"))
        {
            file.seek(FRAME + 100);
            file.write(1);
        }
        own(archive.replay(id, 0, -1, IPC, newStream()));
        refused(0, "CRC checksum mismatch at position=1024 ", () -> hear(archive, "nothing"));
    }

    static void responseChannelsCarryReplaysHoweverTheyAreAskedFor()
    {
        final long id = Source.stopped(0, SEGMENT).id;
        final String channel = newResponseChannel();
        final AeronArchive.AsyncConnect connecting = AeronArchive.asyncConnect(context(aeron, control, channel));
        final AeronArchive[] remote = new AeronArchive[1];
        await("connected", () -> (remote[0] = connecting.poll()) != null);
        equal(archive.archiveId(), own(remote[0]).archiveId());
        final Counter bound = own(aeron.addCounter(10_001, "bound"));
        bound.set(TERM);
        for (final int counterId : new int[]{ -1, bound.id() })
        {
            final long end = counterId < 0 ? SEGMENT : TERM;
            final ReplayParams params = new ReplayParams().boundingLimitCounterId(counterId);
            read(own(remote[0].replay(id, channel, newStream(), params)), end);
            final Subscription mine = own(aeron.addSubscription(channel, newStream()));
            params.subscriptionRegistrationId(mine.registrationId());
            remote[0].startReplay(id, channel, mine.streamId(), params);
            read(mine, end);
        }
    }

    static void aTokenEndsWithItsSession()
    {
        final long id = Source.stopped(0, FRAME).id, errors = counted(archive, 101);
        final AeronArchive other = connect(aeron, IPC, IPC);
        final ReplayParams params = token(other, id);
        other.close();
        await("one session is left", () -> counted(archive, 102) == 1);
        final String channel = newResponseChannel();
        await("asked", () -> archive.archiveProxy().replay(id, channel, 1, params, 8, other.controlSessionId()));
        await("an error", () -> counted(archive, 101) > errors);
        final ByteArrayOutputStream log = new ByteArrayOutputStream();
        io.aeron.archive.ArchiveTool.printErrors(new PrintStream(log), directory);
        contains("token", log.toString());
    }

    static void aTokenEndsWithTheConnectTimeOut()
    {
        final AeronArchive from = connect(hasty, IPC, IPC);
        final Publication publication = own(from.addRecordedExclusivePublication(IPC, newStream()));
        hear(from, "START");
        final long id = signalledId;
        final ReplayParams params = token(from, id);
        // Use the archive as the timer: a replay without a subscriber has the same timeout.
        from.startReplay(id, 0, -1, IPC, newStream());
        refused(0, "no connection established", () -> hear(from, "nothing"));
        await("no replay is counted", () -> counted(from, 112) == 0);
        final long errors = counted(from, 101);
        final String channel = newResponseChannel();
        await("asked", () -> from.archiveProxy().replay(id, channel, 1, params, 8, from.controlSessionId()));
        await("asked", () -> from.archiveProxy().getStartPosition(id, 9, from.controlSessionId()));
        final ControlResponsePoller answers = from.controlResponsePoller();
        await("an answer", () -> answers.poll() > 0 && answers.isPollComplete());
        equal(9, answers.correlationId());
        await("an error", () -> counted(from, 101) > errors);
        equal(0, counted(from, 112));
        from.stopRecording(publication);
    }

    private static void read(final Subscription replay, final long end)
    {
        final Reader reader = new Reader(0);
        await("the replay", () -> replay.poll(reader, 64) >= 0 && reader.position >= end);
        equal(end, reader.position);
    }

    private static ReplayParams token(final AeronArchive from, final long id)
    {
        final ControlResponsePoller answers = from.controlResponsePoller();
        await("asked", () -> from.archiveProxy().requestReplayToken(7, from.controlSessionId(), id));
        await("the token", () -> answers.poll() > 0 && answers.isPollComplete() && answers.correlationId() == 7);
        return new ReplayParams().replayToken(answers.relevantId());
    }
}
