import java.io.*;
import org.apache.rocketmq.tools.command.MQAdminStartup;

/** mqadmin. */
class Admin extends MQAdminStartup {
    private static final ByteArrayOutputStream output = new ByteArrayOutputStream();

    static void capture() {
        PrintStream all = new PrintStream(output, true);
        System.setOut(all);
        System.setErr(all);
    }

    /** NAMESERVER COMMAND ARGUMENTS... */
    static String run(String[] words) throws InterruptedException { return runWith(null, words); }

    static synchronized String runWith(org.apache.rocketmq.remoting.RPCHook hook, String[] words) throws InterruptedException {
        System.setProperty("rocketmq.namesrv.addr", words[0]);
        output.reset();
        SUB_COMMANDS.clear(); // a subcommand can keep the closed client of its last run
        Console.promptly(() -> main0(java.util.Arrays.copyOfRange(words, 1, words.length), hook));
        return output.toString();
    }
}
