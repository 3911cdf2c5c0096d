import java.io.*;
import org.apache.rocketmq.tools.command.MQAdminStartup;

/** mqadmin. */
class Admin {
    private static final ByteArrayOutputStream output = new ByteArrayOutputStream();

    static void capture() {
        PrintStream all = new PrintStream(output, true);
        System.setOut(all);
        System.setErr(all);
    }

    /** NAMESERVER COMMAND ARGUMENTS... */
    static String run(String[] words) { return runWith(null, words); }

    static synchronized String runWith(org.apache.rocketmq.remoting.RPCHook hook, String[] words) {
        System.setProperty("rocketmq.namesrv.addr", words[0]);
        output.reset();
        MQAdminStartup.main0(java.util.Arrays.copyOfRange(words, 1, words.length), hook);
        return output.toString();
    }
}
