import java.io.*;
import java.nio.charset.StandardCharsets;
import java.util.Base64;

/**
 * RocketMQ's clients and servers in one process, controlled by the Go tests: a JVM takes seconds to start.
 *
 * A line on standard input is a command: a number, the name and the arguments, separated by tabs. Commands
 * run concurrently. A line on standard output is a result: the number, "ok" or "failed", and the output
 * in base64.
 */
public class Console {
    interface Command { String run(String[] words) throws Exception; }

    public static void main(String[] none) throws Exception {
        PrintStream out = System.out;
        Admin.capture();
        BufferedReader in = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        for (String line; (line = in.readLine()) != null; ) {
            String[] all = line.split("\t", -1);
            String[] words = java.util.Arrays.copyOfRange(all, 2, all.length);
            Thread t = new Thread(() -> {
                String state = "ok", output;
                try {
                    output = command(all[1]).run(words);
                } catch (Throwable e) {
                    StringWriter w = new StringWriter();
                    e.printStackTrace(new PrintWriter(w));
                    state = "failed";
                    output = w.toString();
                }
                String answer = all[0] + " " + state + " " + Base64.getEncoder().encodeToString(output.getBytes(StandardCharsets.UTF_8));
                synchronized (out) { out.println(answer); out.flush(); }
            });
            t.setDaemon(true);
            t.start();
        }
        Runtime.getRuntime().halt(0); // the test process is gone
    }

    static Command command(String name) {
        switch (name) {
            case "admin": return Admin::run;
            case "dashboard": return Dashboard::run;
            case "judgeSql": return Sql::judge;
            case "sql": return Sql::consume;
            case "sqlRefused": return Sql::refused;
            case "signedAdmin": return Secured::admin;
            case "secured": return Secured::clients;
            case "securedRequest": return Secured::request;
            case "endRequest": return words -> { Secured.endRequest.run(); return ""; };
            case "readInOrder": return Reader::readInOrder;
            case "forms": return Clients::forms;
            case "autoBatch": return Clients::autoBatch;
            case "fields": return Fields::of;
            case "shared": return Clients::shared;
            case "broadcast": return Clients::broadcast;
            case "tags": return Clients::tags;
            case "ordered": return Clients::ordered;
            case "retry": return Clients::retry;
            case "delay": return Clients::delay;
            case "pull": return Clients::pull;
            case "pop": return Pop::pop;
            case "ack": return Pop::ack;
            case "invisible": return Pop::invisible;
            case "popPush": return Pop::push;
            case "send": return Reader::send;
            case "read": return Reader::read;
            case "progress": return Reader::progress;
            case "commit": return Reader::commit;
            case "end": return Reader::end;
            case "timers": return Producers::timers;
            case "transactions": return Producers::transactions;
            case "sendEachKind": return Producers::sendEachKind;
            case "request": return Producers::request;
            case "write": return Writer::write;
            case "writeWithDefaults": return Writer::writeWithDefaults;
            case "awaitRefusal": return Writer::awaitRefusal;
            case "resetPause": return Writer::resetPause;
            case "written": return Writer::written;
            case "finish": return Writer::finish;
            case "load": return Load::run;
            case "benchSend": return Bench::send;
            case "compileTime": return Bench::compileTime;
            case "memoryRatio": return CatchUp::memoryRatio;
            case "releasePages": return CatchUp::releasePages;
            case "replay": return CatchUp::replay;
            case "fill": return Appends::fill;
            case "aeronStream": return AeronStream::run;
            case "consume": return CatchUp::consume;
            case "store": return Servers::store;
            case "nameserver": return Servers::nameServer;
            case "broker": return Servers::broker;
            case "register": return Servers::register;
            case "copy": return Servers::copy;
            case "stop": return Servers::stop;
            default: throw new IllegalArgumentException(name);
        }
    }

    static void check(boolean holds, String what) {
        if (!holds) throw new AssertionError(what);
    }

    /** Runs code that closes a client. That often waits for 3 s until an idle thread ends; this method ends the wait. */
    static void promptly(Runnable closing) throws InterruptedException {
        Thread t = new Thread(closing);
        t.start();
        for (t.join(30); t.isAlive(); t.join(30))
            for (StackTraceElement frame : t.getStackTrace())
                if (frame.getClassName().endsWith(".ServiceThread") && frame.getMethodName().equals("shutdown")) t.interrupt();
    }

    interface Condition { boolean holds() throws Exception; }

    /** Waits for a condition, with a limit below that of go test, so that the failure names the condition. */
    static void await(String what, Condition c) throws Exception {
        for (long end = System.nanoTime() + 300_000_000_000L; !c.holds(); Thread.sleep(10))
            check(System.nanoTime() < end, "timeout: " + what);
    }
}
