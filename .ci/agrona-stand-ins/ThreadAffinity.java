package org.agrona.concurrent.affinity;

/** The one constant of Agrona 2.7's class that Aeron 1.54 needs in order to compile with 2.6. */
public final class ThreadAffinity
{
    public static final int NO_AFFINITY = -1;
}
