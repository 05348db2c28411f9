import io.aeron.*;
import io.aeron.archive.codecs.SourceLocation;
import org.agrona.concurrent.UnsafeBuffer;

/// A stream that the main archive records. Each message begins and ends with the end position of
/// the previous message.
class Source extends Behaviours
{
    final String base;
    final int stream;
    final boolean isExclusive;
    Publication publication;
    long id = -1, end;
    private long subscription;

    /// The channel `base` may override the term length, MTU and initial term id.
    Source(final String base, final int stream, final long start, final boolean isExclusive)
    {
        this.base = base;
        this.stream = stream;
        this.isExclusive = isExclusive;
        own(() -> archive.tryStopRecording(subscription));
        resume(start);
    }

    static Source on(final String base, final long start)
    {
        return new Source(base, newStream(), start, true);
    }

    static Source stopped(final long start, final long stop)
    {
        return on(IPC, start).fill(stop).stop();
    }

    /// Publishes and records from `position`. Every call after the first extends the recording.
    Source resume(final long position)
    {
        final ChannelUri uri = ChannelUri.parse(base);
        uri.initialPosition(position, Integer.parseInt(uri.get("init-term-id", "7")), Integer.parseInt(uri.get("term-length", "" + TERM)));
        publication = own(isExclusive ? aeron.addExclusivePublication("" + uri, stream) : aeron.addPublication("" + uri, stream));
        final String channel = ChannelUri.addSessionId("" + uri, publication.sessionId());
        subscription = id < 0 ? archive.startRecording(channel, stream, SourceLocation.LOCAL) :
            archive.extendRecording(id, channel, stream, SourceLocation.LOCAL);
        equal(position, hear(archive, id < 0 ? "START" : "EXTEND"));
        id = signalledId;
        end = position;
        return this;
    }

    boolean offer(final int length)
    {
        final UnsafeBuffer message = new UnsafeBuffer(new byte[length]);
        message.putLong(0, end);
        message.putLong(length - 8, end);
        final long position = publication.offer(message);
        end = Math.max(end, position);
        return position > 0;
    }

    Source publish(final long count, final int length)
    {
        for (int number = 0; number < count; number++)
        {
            await("offer", () -> offer(length));
        }
        return this;
    }

    Source fill(final long to)
    {
        return publish((to - end) / FRAME, FRAME - 32).recorded();
    }

    Source recorded()
    {
        await("recorded", () -> archive.getMaxRecordedPosition(id) == end);
        return this;
    }

    /// Stops the recording, but leaves the publication open.
    Source stopRecording()
    {
        recorded();
        archive.stopRecording(subscription);
        equal(end, hear(archive, "STOP"));
        return this;
    }

    Source stop()
    {
        stopRecording().publication.close();
        return this;
    }

    int files()
    {
        return directory.list((in, name) -> name.startsWith(id + "-")).length;
    }
}
