package org.agrona.concurrent.affinity;

import org.agrona.ErrorHandler;
import org.agrona.concurrent.Agent;
import org.agrona.concurrent.AgentRunner;
import org.agrona.concurrent.IdleStrategy;
import org.agrona.concurrent.status.AtomicCounter;

/**
 * Replaces the constructor of Agrona 2.7's `AgentRunner` that takes a CPU. It cannot pin a thread.
 */
public final class UnpinnedAgentRunner extends AgentRunner
{
    public UnpinnedAgentRunner(
        final IdleStrategy idle,
        final ErrorHandler handler,
        final AtomicCounter errors,
        final Agent agent,
        final int cpu)
    {
        super(idle, handler, errors, agent);
        if (cpu != ThreadAffinity.NO_AFFINITY)
        {
            throw new UnsupportedOperationException("this build of Aeron cannot pin a thread to CPU " + cpu);
        }
    }
}
