import io.aeron.cluster.client.AeronCluster;

/// Settings of a cluster client that work with every tested release of Aeron.
class ClientContexts
{
    private static final long TIMEOUT_NS = 30_000_000_000L;

    /// A context with timeouts that are long enough for a busy machine.
    static AeronCluster.Context withLongTimeouts()
    {
        final AeronCluster.Context context = new AeronCluster.Context().messageTimeoutNs(TIMEOUT_NS);
        try
        {
            AeronCluster.Context.class.getMethod("newLeaderTimeoutNs", long.class).invoke(context, TIMEOUT_NS);
        }
        catch (final NoSuchMethodException before148)
        {
            // Before Aeron 1.48, a client waits for a new leader without a timeout.
        }
        catch (final ReflectiveOperationException failed)
        {
            throw new AssertionError(failed);
        }
        return context;
    }
}
