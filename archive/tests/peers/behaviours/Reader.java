import io.aeron.*;
import io.aeron.archive.client.AeronArchive;
import io.aeron.logbuffer.*;
import org.agrona.DirectBuffer;

/// Reads the messages of a `Source` from a position on, and fails on a gap or a duplicate.
class Reader extends Behaviours implements FragmentHandler
{
    final FragmentAssembler fragments = new FragmentAssembler(this);
    long position;
    Image image;

    Reader(final long position)
    {
        this.position = position;
    }

    /// Returns a reader of the replay that `start` requests. `start` receives the stream id to use.
    static Reader of(final Aeron client, final long position, final java.util.function.IntConsumer start)
    {
        final java.util.Queue<Image> images = new java.util.concurrent.ConcurrentLinkedQueue<>();
        start.accept(own(client.addSubscription(IPC, newStream(), images::add, null)).streamId());
        final Reader reader = new Reader(position);
        await("the replay's image", () -> (reader.image = images.poll()) != null);
        return reader;
    }

    static Reader of(final AeronArchive from, final long id, final long position, final long length)
    {
        return of(from.context().aeron(), position, stream -> from.startReplay(id, position, length, IPC, stream));
    }

    public void onFragment(final DirectBuffer message, final int offset, final int length, final Header header)
    {
        equal(position, message.getLong(offset));
        equal(position, message.getLong(offset + length - 8));
        position = header.position();
    }

    Reader reaches(final long end)
    {
        await("position " + end, () -> image.poll(fragments, 64) >= 0 && position >= end);
        equal(end, position);
        return this;
    }

    void endsAt(final long end)
    {
        await("the end", () -> image.poll(fragments, 64) >= 0 && image.isEndOfStream());
        equal(end, position);
    }

    void isRevoked()
    {
        await("revoked", image::isClosed);
        try
        {
            equal(true, Image.class.getMethod("isPublicationRevoked").invoke(image));
        }
        catch (final NoSuchMethodException before148)
        {
            // Before Aeron 1.48, a client sees only that the image has closed.
        }
        catch (final ReflectiveOperationException failed)
        {
            throw new AssertionError(failed);
        }
    }
}
