package shim;

import io.aeron.cluster.codecs.*;
import io.aeron.security.*;

import java.util.*;

/** Lets `system-test-parts` call a test's authenticator, authorisation service and credentials supplier. */
final class Bridge
{
    private static final HexFormat HEX = HexFormat.of();

    Authenticator authenticator;
    AuthorisationService authorisation;
    CredentialsSupplier credentials;

    List<String> hooks()
    {
        final List<String> hooks = new ArrayList<>();
        if (null != authenticator) hooks.add("authenticator");
        if (null != authorisation) hooks.add("authorisation");
        if (null != credentials) hooks.add("credentials");
        return hooks;
    }

    String answer(final String[] call)
    {
        final long now = System.currentTimeMillis();
        final String[] verdict = { "undecided" };
        final SessionProxy session = new SessionProxy()
        {
            public long sessionId() { return Long.parseLong(call[1]); }
            public boolean challenge(final byte[] text) { return say("challenge", text); }
            public boolean authenticate(final byte[] principal) { return say("authenticated", principal); }
            public void reject() { say("rejected", null); }

            private boolean say(final String word, final byte[] bytes)
            {
                verdict[0] = word + " " + (null == bytes ? "" : HEX.formatHex(bytes));
                return true;
            }
        };
        try
        {
            switch (call[0])
            {
                case "request" -> authenticator.onConnectRequest(session.sessionId(), HEX.parseHex(call[2]), now);
                case "response" -> authenticator.onChallengeResponse(session.sessionId(), HEX.parseHex(call[2]), now);
                case "connected" -> authenticator.onConnectedSession(session, now);
                case "challenged" -> authenticator.onChallengedSession(session, now);
                case "credentials" -> verdict[0] = HEX.formatHex(credentials.encodedCredentials());
                case "on-challenge" -> verdict[0] = HEX.formatHex(credentials.onChallenge(HEX.parseHex(call[1])));
                default -> verdict[0] = "" + authorisation.isAuthorised(
                    Integer.parseInt(call[1]),
                    Integer.parseInt(call[2]),
                    !call[1].equals("111") || Integer.parseInt(call[2]) != AdminRequestEncoder.TEMPLATE_ID ? null :
                        call[3].isEmpty() ? AdminRequestType.NULL_VAL : AdminRequestType.get(Integer.parseInt(call[3])),
                    HEX.parseHex(call[4]));
            }
        }
        catch (final Throwable ex)
        {
            ex.printStackTrace();
            io.aeron.test.cluster.ClusterTests.addError(ex);
        }
        return verdict[0];
    }
}
