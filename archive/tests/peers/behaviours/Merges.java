import io.aeron.*;
import io.aeron.archive.client.*;
import java.util.function.BooleanSupplier;

/// The behaviours of `ReplayMerge`.
class Merges extends Behaviours
{
    static void twoReplaysMergeWithTheirStreamsSideBySide()
    {
        final BooleanSupplier one = merging(newCast()), other = merging(newCast());
        await("merged", () -> one.getAsBoolean() & other.getAsBoolean());
    }

    static void twoReplaysMergeWithTheirStreamsInOneMulticastGroup()
    {
        final String group = "aeron:udp?interface=127.0.0.1|ttl=0|fc=min|endpoint=" + newEndpoint().replace("127.0.0.1", "239.255.7.1");
        final BooleanSupplier one = merging(group), other = merging(group);
        await("merged", () -> one.getAsBoolean() & other.getAsBoolean());
    }

    /// Returns a function that runs one duty cycle of a merge and its publisher. The function
    /// returns true once all data has arrived and the last of it came from the live stream.
    private static BooleanSupplier merging(final String channel)
    {
        final Source source = Source.on(channel, 0).fill(SEGMENT);
        final String session = "aeron:udp?session-id=" + source.publication.sessionId();
        final Subscription both = own(second.addSubscription(session + "|control-mode=manual", source.stream));
        final ReplayMerge merge = own(new ReplayMerge(both, connect(second, control, ANY_PORT), session, ANY_PORT, destinationOf(source),
            source.id, 0, System::currentTimeMillis, TIMEOUT_NS / 1_000_000));
        final Reader reader = new Reader(0);
        return () ->
        {
            if (source.end < (merge.isMerged() ? 4 : 3) * TERM)
            {
                source.offer(FRAME - 32);
            }
            merge.poll(reader, 64);
            return reader.position == 4 * TERM;
        };
    }
}
