import io.aeron.archive.client.*;
import java.lang.reflect.*;
import java.util.*;

/// The behaviours of `AsyncAeronArchive`, the client that reconnects automatically. The class is
/// package-private, so it is called by reflection.
class Reconnections extends Behaviours
{
    static void aClientThatNeverWaitsIsAnsweredBeforeAndAfterARestart() throws Exception
    {
        final Client client = new Client();
        client.hears("onConnected");
        client.sends("ListRecording", 1, 4711).hears("onControlResponse [1, 4711, RECORDING_UNKNOWN, ]");
        client.sends("MaxRecordedPosition", 2, 4711).hears("onControlResponse [2, 5, ERROR, unknown recording id: 4711]");
        client.sends("Replay", 3, 4711, 1, IPC, new ReplayParams()).hears("onControlResponse [3, 5, ERROR, unknown recording id: 4711]");
        final long id = Source.stopped(0, TERM).id;
        contains(", 0, 65536, 7, 131072, 65536, 1408, ", client.sends("ListRecording", 4, id).hears("onRecordingDescriptor"));
        Reader.of(aeron, 0, stream -> client.sends("Replay", 5, id, stream, IPC, new ReplayParams())).endsAt(TERM);
        order("STOP");
        client.hears("onDisconnected");
        startArchive();
        client.hears("onConnected");
        client.sends("MaxRecordedPosition", 6, id).hears("onControlResponse [6, 65536, OK, ]");
    }

    static void aClientThatNeverWaitsStopsAReplay() throws Exception
    {
        final Client client = new Client();
        client.hears("onConnected");
        final long id = Source.on(IPC, 0).id;
        final Reader reader = Reader.of(aeron, 0, stream -> client.sends("Replay", 1, id, stream, IPC, new ReplayParams()));
        final long replay = Long.parseLong(client.hears("onControlResponse [1, ").split(", ")[1]);
        contains(", OK, ", client.sends("StopReplay", 2, replay).hears("onControlResponse [2, "));
        reader.isRevoked();
    }

    private static class Client
    {
        private final Deque<String> heard = new ArrayDeque<>();
        private final AutoCloseable inner;

        Client() throws Exception
        {
            final Constructor<?> make = Class.forName("io.aeron.archive.client.AsyncAeronArchive").getDeclaredConstructors()[0];
            final Class<?> listener = make.getParameterTypes()[1];
            make.setAccessible(true);
            inner = own((AutoCloseable)make.newInstance(context(aeron, IPC, IPC), Proxy.newProxyInstance(listener.getClassLoader(),
                new Class<?>[]{ listener }, (proxy, method, arguments) -> heard.add(method.getName() + " " + Arrays.toString(arguments)))));
        }

        Client sends(final String request, final Object... arguments)
        {
            await(request, () -> (Boolean)call("trySend" + request + "Request", arguments));
            return this;
        }

        /// Waits for the next listener call whose text starts with `beginning`, and returns it.
        String hears(final String beginning)
        {
            await(beginning, () ->
            {
                call("poll");
                while (!heard.isEmpty() && !heard.peek().startsWith(beginning))
                {
                    heard.remove();
                }
                return !heard.isEmpty();
            });
            return heard.remove();
        }

        private Object call(final String name, final Object... arguments)
        {
            final Method method = Arrays.stream(inner.getClass().getDeclaredMethods())
                .filter(it -> it.getName().equals(name) && it.getParameterCount() == arguments.length).findAny().orElseThrow();
            method.setAccessible(true);
            try
            {
                return method.invoke(inner, arguments);
            }
            catch (final ReflectiveOperationException failed)
            {
                throw new AssertionError(failed.getCause());
            }
        }
    }
}
