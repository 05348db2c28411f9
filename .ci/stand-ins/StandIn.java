package shim;

import io.aeron.*;
import io.aeron.archive.*;
import io.aeron.archive.checksum.*;
import io.aeron.archive.client.AeronArchive;
import io.aeron.cluster.*;
import io.aeron.cluster.service.*;
import io.aeron.security.*;
import org.agrona.IoUtil;
import org.agrona.concurrent.*;
import org.agrona.concurrent.errors.DistinctErrorLog;

import java.io.File;
import java.util.*;
import java.util.concurrent.ConcurrentHashMap;
import java.util.function.*;

/**
 * Starts Taranis with the settings of a Java context, and fills that context with the process's counters.
 * A test node's archive starts with its module, because `taranis node` runs both. The program
 * `system-test-parts` is used only where the `taranis` command cannot be.
 */
public final class StandIn
{
    private static final String TARANIS = System.getProperty("shim.taranis"), PARTS = System.getProperty("shim.parts");
    private static final Map<String, Archive.Context> WAITING = new ConcurrentHashMap<>();

    public static AutoCloseable archive(final Archive.Context ctx)
    {
        if (null == ctx.archiveDir()) ctx.archiveDir(new File(ctx.archiveDirectoryName()));
        if (null != get(ctx, "aeron")) ctx.aeronDirectoryName(ctx.aeron().context().aeronDirectoryName());
        if (ctx.deleteArchiveOnStart()) IoUtil.delete(ctx.archiveDir(), false); // D-152
        if (isCalledBy(".TestNode") || isCalledBy(".TestBackupNode"))
        {
            WAITING.put(ctx.aeronDirectoryName(), ctx);
            return () -> {};
        }
        final Bridge bridge = bridge(ctx.authenticatorSupplier(), ctx.authorisationServiceSupplier());
        final var client = ctx.archiveClientContext();
        bridge.credentials = null == client ? null : real(client.credentialsSupplier());
        // The cases count the files in the archive's directory.
        final List<String> set = new ArrayList<>(List.of("integrity.checksums=false"));
        return start("archive", ctx.aeronDirectoryName(), ctx, set, bridge);
    }

    public static AutoCloseable module(final ConsensusModule.Context ctx)
    {
        final Archive.Context archive = WAITING.remove(ctx.aeronDirectoryName());
        final ClusterClock clock = ctx.clusterClock();
        refuse(null != ctx.consensusModuleExtension(), "a Java extension");
        refuse(null != clock && !clock.getClass().getSimpleName().matches("(Milli|Nano)secondClusterClock"), "a Java clock");
        final File dir = null != ctx.clusterDir() ? ctx.clusterDir() : new File(ctx.clusterDirectoryName());
        ctx.clusterDir(dir);
        if (ctx.deleteDirOnStart()) IoUtil.delete(dir, false);

        final List<String> set = new ArrayList<>(List.of("cluster.service=none"));
        copy(set, "cluster", ctx, "dir:clusterDir cluster_id member_id:clusterMemberId members:clusterMembers " +
            "service_count control_channel service_stream_id consensus_module_stream_id ingress_channel " +
            "ingress_stream_id ingress_ipc_allowed:isIpcIngressAllowed egress_channel log_channel log_stream_id " +
            "replay_channel replay_stream_id consensus_channel consensus_stream_id replication_channel " +
            "follower_catchup_channel leader_archive_control_channel snapshot_channel " +
            "log_control_enable:enableControlOnLogChannel consensus_control_enable:enableControlOnConsensusChannel " +
            "max_sessions:maxConcurrentSessions session_timeout leader_heartbeat_timeout leader_heartbeat_interval " +
            "startup_canvass_timeout election_timeout election_status_interval termination_timeout cycle_threshold " +
            "total_snapshot_threshold:totalSnapshotDurationThresholdNs accept_standby_snapshots app_version");
        if (ctx.appointedLeaderId() >= 0) set.add("cluster.appointed_leader_id=" + ctx.appointedLeaderId());
        if (ConsensusModule.Configuration.SNAPSHOT_STREAM_ID_DEFAULT != ctx.snapshotStreamId())
        {
            copy(set, "cluster", ctx, "snapshot_stream_id");
        }
        if (null != clock) set.add("cluster.time_unit=" + clock.getClass().getName());
        if (null == archive) set.add("archive.control_channel_enabled=false");
        if (null == archive && null != ctx.archiveContext())
        {
            copy(set, "archive", ctx.archiveContext(),
                "local_control_channel:controlRequestChannel local_control_stream_id:controlRequestStreamId");
        }
        final Bridge bridge = bridge(ctx.authenticatorSupplier(), ctx.authorisationServiceSupplier());
        final Child child = start("module", ctx.aeronDirectoryName(), archive, set, bridge);
        if (null != ctx.terminationHook()) child.onOwnExit = ctx.terminationHook();

        final IntFunction<Counter> counter = (type) -> child.counter(type, (all) -> ClusterCounters.find(all, type, ctx.clusterId()));
        fill(ctx, counter, "moduleStateCounter:200 clusterNodeRoleCounter:201 clusterControlToggle:202 commitPosition:203 " +
            "snapshotCounter:205 electionStateCounter:207 errorCounter:212 timedOutClientCounter:213 " +
            "nodeControlToggle:233 electionCounter:238 leadershipTermId:239" +
            (ctx.acceptStandbySnapshots() ? " standbySnapshotCounter:232" : ""));
        put(ctx, "totalSnapshotDurationTracker", new SnapshotDurationTracker(counter.apply(234), counter.apply(235), 0));
        final ClusterMarkFile mark = mark(dir);
        put(ctx, "markFile", mark);
        put(ctx, "standInClient", client(child, ctx.aeronDirectoryName()));
        put(ctx, "errorLog", new DistinctErrorLog(mark.errorBuffer(), SystemEpochClock.INSTANCE));
        return child;
    }

    public static AutoCloseable backup(final ClusterBackup.Context ctx)
    {
        if (ctx.deleteDirOnStart()) IoUtil.delete(ctx.clusterDir(), false);
        final List<String> set = new ArrayList<>();
        final ChannelUri consensus = ChannelUri.parse(ctx.consensusChannel());
        set.add("backup.endpoint=" + consensus.remove("endpoint"));
        set.add("cluster.consensus_channel=" + consensus);
        copy(set, "cluster", ctx, "dir:clusterDir cluster_id consensus_stream_id log_stream_id");
        copy(set, "backup", ctx, "consensus_endpoints:clusterConsensusEndpoints catchup_endpoint catchup_channel " +
            "interval:clusterBackupIntervalNs response_timeout:clusterBackupResponseTimeoutNs " +
            "progress_timeout:clusterBackupProgressTimeoutNs cool_down_interval:clusterBackupCoolDownIntervalNs " +
            "source_type initial_replay_start");
        final Archive.Context archive = WAITING.remove(ctx.aeronDirectoryName());
        // Taranis's backup reaches the members' archives on its own archive's local stream id.
        archive.localControlStreamId(ctx.clusterArchiveContext().controlRequestStreamId());
        ctx.archiveContext().controlRequestStreamId(archive.localControlStreamId());
        final Bridge bridge = new Bridge();
        bridge.credentials = real(ctx.credentialsSupplier());
        final Child child = start("backup", ctx.aeronDirectoryName(), archive, set, bridge);
        fill(ctx, (type) -> child.counter(type, (all) -> ClusterCounters.find(all, type, ctx.clusterId())),
            "stateCounter:208 liveLogPositionCounter:209 nextQueryDeadlineMsCounter:210 errorCounter:211 " +
            "snapshotRetrieveCounter:240");
        put(ctx, "markFile", mark(ctx.clusterDir()));
        put(ctx, "epochClock", SystemEpochClock.INSTANCE);
        return child;
    }

    private static Child start(
        final String role, final String aeronDir, final Archive.Context archive, final List<String> set, final Bridge bridge)
    {
        set.addAll(List.of("driver.dir=" + aeronDir, "process.threading_mode=AUTO", "encryption.mode=off"));
        if (null != archive) archiveSettings(set, archive);

        final List<String> command = new ArrayList<>(List.of("setsid"));
        if (null == archive || role.equals("backup") || !bridge.hooks().isEmpty())
        {
            command.addAll(List.of(PARTS, role));
            if (null != archive) command.add("with-archive");
            command.addAll(bridge.hooks());
            command.addAll(set);
        }
        else
        {
            command.addAll(List.of(TARANIS, role.equals("module") ? "node" : role, "--no-driver"));
            command.addAll(List.of("--log-level", "info"));
            set.forEach((one) -> command.addAll(List.of("--set", one)));
        }
        final Child child = new Child(role + aeronDir.replaceAll(".*(-\\d)$|.*", "$1"), command, aeronDir, bridge);
        if (null != archive) attach(child, archive);
        return child;
    }

    private static void archiveSettings(final List<String> set, final Archive.Context ctx)
    {
        copy(set, "archive", ctx, "dir:archiveDir mark_file_dir segment_file_length file_io_max_length file_sync_level " +
            "catalog_file_sync_level catalog_capacity control_channel control_channel_enabled control_stream_id " +
            "local_control_channel local_control_stream_id replication_channel max_concurrent_recordings " +
            "max_concurrent_replays connect_timeout session_liveness_check_interval control_term_buffer_sparse " +
            "control_term_buffer_length control_mtu_length replay_linger_timeout low_storage_space_threshold " +
            "recording_events_enabled recording_events_channel recording_events_stream_id error_buffer_length");
        set.add("archive.threading_mode=" + (ArchiveThreadingMode.DEDICATED == ctx.threadingMode() ? "DEDICATED" : "SHARED"));
        if (Aeron.NULL_VALUE != ctx.archiveId()) set.add("archive.archive_id=" + ctx.archiveId());
        for (final String use : List.of("record", "replay"))
        {
            final Object sum = get(ctx, use + "Checksum");
            refuse(null != sum && Checksums.crc32() != sum && Checksums.crc32c() != sum, "a Java checksum");
            set.add("archive." + use + "_checksum=" + (null == sum ? "none" : Checksums.crc32() == sum ? "CRC-32" : "CRC-32C"));
        }
        final AeronArchive.Context client = ctx.archiveClientContext();
        if (null != client) copy(set, "archive", client, "control_response_channel control_response_stream_id message_timeout");
    }

    private static void attach(final Child child, final Archive.Context ctx)
    {
        final File dir = null != ctx.markFileDir() ? ctx.markFileDir() : ctx.archiveDir();
        try (var mark = new ArchiveMarkFile(dir, ArchiveMarkFile.FILENAME, SystemEpochClock.INSTANCE, 20_000, (s) -> {}))
        {
            child.await("its mark file", () -> mark.activityTimestampVolatile() >= child.startMs);
            // At first the file may hold the id of an earlier archive.
            child.counter(101, (all) -> ArchiveCounters.find(all, 101, ctx.archiveId(mark.archiveId()).archiveId()));
        }
        fill(ctx, (type) -> child.counter(type, (all) -> ArchiveCounters.find(all, type, ctx.archiveId())),
            "errorCounter:101 controlSessionsCounter:102 maxWriteTimeCounter:105 totalWriteBytesCounter:106 " +
            "totalWriteTimeCounter:107 maxReadTimeCounter:108 totalReadBytesCounter:109 totalReadTimeCounter:110 " +
            "recordingSessionCounter:111 replaySessionCounter:112");
        put(ctx, "standInClient", client(child, ctx.aeronDirectoryName()));
    }

    private static Supplier<Aeron> client(final Child child, final String aeronDir)
    {
        return () ->
        {
            final Aeron aeron = Aeron.connect(new Aeron.Context().aeronDirectoryName(aeronDir));
            child.closeAtExit.add(aeron);
            return aeron;
        };
    }

    /** Gives the tests that drive an archive by hand something to invoke. */
    public static AgentInvoker idleInvoker()
    {
        final AgentInvoker invoker = new AgentInvoker(Throwable::printStackTrace, null, new Idle());
        invoker.start();
        return invoker;
    }

    /** Returns a runner that never runs, and is closed once the process has ended. */
    public static AgentRunner idleRunner(final AutoCloseable child)
    {
        final AgentRunner runner = new AgentRunner(NoOpIdleStrategy.INSTANCE, Throwable::printStackTrace, null, new Idle());
        ((Child)child).closeAtExit.add(runner);
        return runner;
    }

    private static final class Idle implements Agent
    {
        public int doWork() { Thread.yield(); return 0; }
        public String roleName() { return "stand-in"; }
    }

    private static ClusterMarkFile mark(final File dir)
    {
        return new ClusterMarkFile(dir, ClusterMarkFile.FILENAME, SystemEpochClock.INSTANCE, 20_000, (s) -> {});
    }

    private static Bridge bridge(final AuthenticatorSupplier authenticator, final AuthorisationServiceSupplier authorisation)
    {
        final Bridge bridge = new Bridge();
        if (null != authenticator && !(authenticator instanceof DefaultAuthenticatorSupplier))
        {
            bridge.authenticator = authenticator.get();
        }
        bridge.authorisation = null == authorisation ? null : authorisation.get();
        return bridge;
    }

    private static CredentialsSupplier real(final CredentialsSupplier supplier)
    {
        return supplier instanceof NullCredentialsSupplier ? null : supplier;
    }

    /** Each key is `setting` or `setting:field`. The default field is the setting in camel case, with `Ns` if need be. */
    private static void copy(final List<String> set, final String section, final Object ctx, final String keys)
    {
        for (final String key : keys.split(" "))
        {
            final String[] names = key.split(":");
            String field = names.length > 1 ? names[1] :
                java.util.regex.Pattern.compile("_(.)").matcher(key).replaceAll((m) -> m.group(1).toUpperCase());
            if (names.length == 1 && key.matches(".*_(timeout|interval)|cycle_threshold")) field += "Ns";
            final Object value = get(ctx, field);
            if (null != value) set.add(section + "." + names[0] + "=" + value + (field.endsWith("Ns") ? "ns" : ""));
        }
    }

    private static void fill(final Object ctx, final IntFunction<Counter> counter, final String fields)
    {
        for (final String field : fields.split(" "))
        {
            put(ctx, field.split(":")[0], counter.apply(Integer.parseInt(field.split(":")[1])));
        }
    }

    /** Fails a case that needs an object which only Java's components can have. */
    public static void refuse(final boolean isNeeded, final String what)
    {
        if (isNeeded) throw new UnsupportedOperationException("The case needs " + what + ".");
    }

    private static boolean isCalledBy(final String suffix)
    {
        return StackWalker.getInstance().walk((frames) -> frames.anyMatch((f) -> f.getClassName().endsWith(suffix)));
    }

    private static Object get(final Object ctx, final String name)
    {
        try { return field(ctx, name).get(ctx); }
        catch (final ReflectiveOperationException ex) { throw new IllegalStateException(ex); }
    }

    private static void put(final Object ctx, final String name, final Object value)
    {
        try { field(ctx, name).set(ctx, value); }
        catch (final ReflectiveOperationException ex) { throw new IllegalStateException(ex); }
    }

    private static java.lang.reflect.Field field(final Object ctx, final String name) throws NoSuchFieldException
    {
        final var field = ctx.getClass().getDeclaredField(name);
        field.setAccessible(true);
        return field;
    }
}
