import io.aeron.*;
import io.aeron.archive.client.*;
import java.util.*;
import java.util.function.BooleanSupplier;

/// The behaviours of `PersistentSubscription`.
class Followers extends Behaviours
{
    private static final String UNTETHERED = "tether=false";
    private static final String IMPATIENT = "untethered-window-limit-timeout=50ms|untethered-linger-timeout=10ms|untethered-resting-timeout=10ms";

    static void anyChannelCarriesReplayAndLiveStream()
    {
        final Source local = Source.on(IPC, 0).publish(40, 3000).recorded();
        final String responses = newResponseChannel();
        for (final String replay : List.of(IPC, ANY_PORT, "aeron:udp?endpoint=" + newEndpoint()))
        {
            new Follower(of(local, 0).replayChannel(replay), 0).joins(local).close();
        }
        new Follower(of(local, 0).replayChannel(responses).aeronArchiveContext(context(aeron, control, responses)), 0).joins(local);
        final Source cast = Source.on(newCast(), 0).fill(TERM);
        new Follower(of(cast, 0).liveChannel("aeron-spy:" + cast.base), 0).joins(cast).close();
        new Follower(of(cast, 0).liveChannel(destinationOf(cast)), 0).joins(cast);
    }

    static void nothingIsMissedWhereDatagramsAreLost()
    {
        final Source source = Source.on(newCast(), 0).publish(40, 3000).recorded();
        final Follower follower = new Follower(of(source, 0).aeron(lossy).liveChannel(destinationOf(source))
            .replayChannel(ANY_PORT).aeronArchiveContext(context(lossy, control, ANY_PORT)), 0);
        follower.until(() -> source.offer(3000) && source.end > 4 * TERM).joins(source);
    }

    static void itBeginsWhereItIsTold()
    {
        final Source source = Source.on(IPC, TERM);
        new Follower(of(source, TERM), TERM).joins(source).close();
        final long middle = source.end;
        new Follower(of(source, PersistentSubscription.FROM_START), TERM).joins(source).close();
        new Follower(of(source.recorded(), middle), middle).joins(source).close();
        new Follower(of(source.recorded(), PersistentSubscription.FROM_LIVE), source.end).joins(source).close();
        new Follower(of(source.stopRecording(), middle), middle).joins(source);
    }

    static void itSaysWhyItCannotBegin()
    {
        final Source live = Source.on(IPC, TERM).fill(SEGMENT), stopped = Source.stopped(0, FRAME);
        for (final PersistentSubscription.Context context : List.of(of(live, 0), of(live, TERM + 32), of(live, 3 * TERM), of(stopped, TERM)))
        {
            new Follower(context, 0).fails("INVALID_START_POSITION");
        }
        new Follower(of(live, TERM).recordingId(4711), 0).fails("RECORDING_NOT_FOUND");
        new Follower(of(live, TERM).liveStreamId(1), 0).fails("STREAM_ID_MISMATCH");
    }

    static void itGivesUpItsSessionWhenItHasFailed()
    {
        final Follower follower = new Follower(of(Source.stopped(0, FRAME), TERM), 0);
        follower.fails("INVALID_START_POSITION");
        await("one session is left", () -> follower.subscription.poll(follower, 1) >= 0 && counted(archive, 102) == 1);
    }

    static void itMakesAClientOfItsOwnIfItIsGivenNone()
    {
        final Source source = Source.on(IPC, 0).fill(TERM);
        final PersistentSubscription.Context context = of(source, 0).aeron(null).aeronArchiveContext(context(null, IPC, IPC))
            .aeronDirectoryName(aeron.context().aeronDirectoryName());
        new Follower(context, 0).joins(source).close();
        equal(true, context.aeron().isClosed());
    }

    static void itStaysOnTheReplayWhereThereIsNoLiveStream()
    {
        final Source source = Source.on(IPC, 0);
        final Follower follower = new Follower(of(source, 0).liveChannel(ANY_PORT), 0);
        for (final long end : new long[]{ FRAME, TERM, SEGMENT })
        {
            source.fill(end);
            equal(true, follower.until(() -> follower.position == end).subscription.isReplaying());
        }
    }

    static void itBeginsAtTheEndOfARecordingThatHasStopped()
    {
        final Source source = Source.on(IPC, 0).fill(TERM).stopRecording();
        new Follower(of(source, TERM), TERM).joins(source).close();
        new Follower(of(source, PersistentSubscription.FROM_LIVE), source.end).joins(source);
    }

    static void itWaitsForTheStreamThatItBeginsWith()
    {
        for (final long start : new long[]{ TERM, PersistentSubscription.FROM_LIVE })
        {
            final Source source = Source.stopped(0, TERM);
            final Follower follower = new Follower(of(source, start), TERM);
            follower.until(() -> counted(archive, 102) > 1).joins(source.resume(TERM)).close();
            new Follower(of(source.recorded(), TERM), TERM).joins(source).close();
        }
    }

    static void itFallsBackFromTheLiveStreamThatItBeganWith()
    {
        final Source source = Source.on("aeron:ipc?" + IMPATIENT, 0).fill(FRAME);
        final Follower follower = new Follower(of(source, PersistentSubscription.FROM_LIVE).liveChannel(source.base + "|" + UNTETHERED), FRAME);
        // The follower falls behind before it has read anything, and again after the first fragment
        // of a message.
        follower.until(follower.subscription::isLive).joins(source.publish(50, 3000).recorded());
        source.publish(1, 3000);
        follower.subscription.poll(follower, 1);
        follower.joins(source.publish(50, 3000).recorded());
    }

    static void itCannotFallBackOnWhatWasNotRecorded()
    {
        final Source source = Source.on(IPC, 0);
        final Follower follower = new Follower(of(source, 0), 0).joins(source).joins(source.stopRecording());
        source.publication.close();
        follower.fails("INVALID_START_POSITION");
    }

    static void itsPublisherMayRestartDuringTheReplay()
    {
        final Source source = Source.on(IPC, 0).fill(4 * TERM);
        final Follower follower = new Follower(of(source, 0), 0);
        follower.until(() -> follower.position > 0).joins(source.stop().resume(source.end).fill(5 * TERM));
    }

    static void whoFallsBehindReplaysAsLongAsThereIsARecording()
    {
        final Source source = Source.on("aeron:ipc?" + IMPATIENT, 0);
        final Follower follower = new Follower(of(source, 0).liveChannel(source.base + "|" + UNTETHERED), 0).joins(source);
        follower.joins(source.publish(50, 3000).recorded());
        archive.purgeRecording(source.publish(50, 3000).stopRecording().id);
        follower.fails("RECORDING_NOT_FOUND");
    }

    static void aSpyThatFallsBehindReplays()
    {
        final Source source = Source.on(newCast() + "|" + IMPATIENT, 0);
        final Follower follower = new Follower(of(source, 0).liveChannel("aeron-spy:" + source.base + "|" + UNTETHERED), 0).joins(source);
        follower.joins(source.publish(50, 3000).recorded());
    }

    static void itGoesOnWithAnExtension()
    {
        final Source source = Source.stopped(0, TERM);
        final Follower follower = new Follower(of(source, 0), 0);
        follower.until(() -> follower.position == TERM).joins(source.resume(TERM));
        source.stop();
        follower.until(() -> !follower.subscription.isLive()).joins(source.resume(source.end).publish(3, 3000).recorded());
    }

    static void itOutlivesItsArchive()
    {
        final Source live = Source.on(IPC, 0), past = Source.stopped(0, 4 * TERM);
        final Follower joined = new Follower(of(live, 0), 0).joins(live), replaying = new Follower(of(past, 0), 0);
        replaying.until(() -> replaying.position > 0);
        order("STOP");
        final Follower early = new Follower(of(past, 0), 0);
        early.subscription.poll(early, 1);
        joined.joins(live);
        startArchive();
        past.resume(past.end);
        replaying.joins(past).close();
        early.joins(past);
    }

    private static PersistentSubscription.Context of(final Source source, final long start)
    {
        return new PersistentSubscription.Context().aeron(aeron).aeronArchiveContext(context(aeron, IPC, IPC))
            .recordingId(source.id).startPosition(start).liveChannel(IPC).liveStreamId(source.stream)
            .replayChannel(IPC).replayStreamId(newStream());
    }

    private static class Follower extends Reader
    {
        final PersistentSubscription subscription;

        Follower(final PersistentSubscription.Context context, final long position)
        {
            super(position);
            subscription = own(PersistentSubscription.create(context));
        }

        Follower until(final BooleanSupplier condition)
        {
            await("a persistent subscription", () ->
            {
                subscription.poll(this, 16);
                equal(null, subscription.failureReason());
                return condition.getAsBoolean();
            });
            return this;
        }

        /// Catches up with the source, and then reads one message from the live stream.
        Follower joins(final Source source)
        {
            until(() -> subscription.isLive() && position == source.end);
            return until(() -> source.offer(3000)).until(() -> position == source.end);
        }

        void fails(final String reason)
        {
            await(reason, () -> subscription.poll(this, 16) >= 0 && subscription.hasFailed());
            final Exception failure = subscription.failureReason();
            equal(reason, failure instanceof PersistentSubscriptionException known ? known.reason() : failure);
        }

        void close()
        {
            subscription.close();
        }
    }
}
