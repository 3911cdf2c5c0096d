import io.aeron.*;
import io.aeron.archive.*;
import io.aeron.archive.client.AeronArchive;
import io.aeron.archive.status.RecordingPos;
import io.aeron.driver.*;
import io.aeron.logbuffer.FragmentHandler;
import java.io.File;
import java.nio.ByteBuffer;
import java.util.concurrent.atomic.AtomicLong;
import org.agrona.concurrent.*;
import org.agrona.concurrent.status.CountersReader;

/** Sends messages through a recording of Aeron Archive, whose driver and archive run in this process. */
class AeronStream {
    private static final String IPC = "aeron:ipc", LOOPBACK = "aeron:udp?endpoint=127.0.0.1:0";
    private static final int LIVE = 1, REPLAYED = 2; // ids of streams
    private static final int MTU = 8192; // no message is split

    /**
     * DIR BODY PHASE-NS: one thread offers messages for two phases, and another one reads the first byte of each from
     * the replay of their recording. Returns the messages a second of the last phase.
     */
    static String run(String[] w) throws Exception {
        // Each has one thread, which is the fastest mode on a small machine. Nothing is synced, as by default.
        MediaDriver.Context driver = new MediaDriver.Context()
            .aeronDirectoryName(CommonContext.generateRandomDirName()).dirDeleteOnShutdown(true)
            .threadingMode(ThreadingMode.SHARED).ipcMtuLength(MTU);
        Archive.Context recorder = new Archive.Context()
            .aeronDirectoryName(driver.aeronDirectoryName()).archiveDir(new File(w[0]))
            .threadingMode(ArchiveThreadingMode.SHARED).controlChannelEnabled(false).recordingEventsEnabled(false)
            .replicationChannel(LOOPBACK).archiveClientContext(new AeronArchive.Context().controlResponseChannel(LOOPBACK));
        AeronArchive.Context client = new AeronArchive.Context()
            .aeronDirectoryName(driver.aeronDirectoryName()).controlRequestChannel(IPC).controlResponseChannel(IPC);
        try (ArchivingMediaDriver running = ArchivingMediaDriver.launch(driver, recorder);
             AeronArchive archive = AeronArchive.connect(client)) {
            Publication live = archive.addRecordedExclusivePublication(IPC, LIVE);
            Subscription replay = archive.replay(recordingOf(archive, live), 0, Long.MAX_VALUE, IPC, REPLAYED);
            AtomicLong delivered = new AtomicLong();
            Thread consumer = new Thread(() -> consume(replay, delivered));
            consumer.start();
            try {
                UnsafeBuffer body = new UnsafeBuffer(ByteBuffer.allocateDirect(Integer.parseInt(w[1])));
                body.putByte(0, (byte) 1);
                produce(live, body, Long.parseLong(w[2]), delivered);
                return Double.toString(produce(live, body, Long.parseLong(w[2]), delivered));
            } finally {
                consumer.interrupt();
                consumer.join();
            }
        }
    }

    private static long recordingOf(AeronArchive archive, Publication live) throws Exception {
        CountersReader counters = archive.context().aeron().countersReader();
        int session = live.sessionId();
        long id = archive.archiveId();
        Console.await("the recording", () -> RecordingPos.findCounterIdBySession(counters, session, id) >= 0);
        return RecordingPos.getRecordingId(counters, RecordingPos.findCounterIdBySession(counters, session, id));
    }

    /** Returns the messages a second of one phase, whose time ends when the consumer has all. */
    private static double produce(Publication live, UnsafeBuffer body, long phase, AtomicLong delivered) throws Exception {
        long before = delivered.get(), sent = 0, began = System.nanoTime();
        while (System.nanoTime() - began < phase) {
            for (int i = 0; i < 64; i++, sent++) {
                for (long result; (result = live.offer(body)) < 0; Thread.yield())
                    Console.check(result != Publication.CLOSED && result != Publication.MAX_POSITION_EXCEEDED, "the publication has ended");
            }
        }
        long all = before + sent;
        Console.await("the delivered messages", () -> delivered.get() == all);
        return sent * 1e9 / (System.nanoTime() - began);
    }

    private static void consume(Subscription replay, AtomicLong delivered) {
        long[] sum = {0};
        FragmentHandler add = (buffer, offset, length, header) -> sum[0] += buffer.getByte(offset);
        IdleStrategy idle = new BackoffIdleStrategy(100, 10, 1000, 50_000);
        while (!Thread.currentThread().isInterrupted()) {
            int found = replay.poll(add, 256);
            if (found > 0) delivered.set(sum[0]);
            idle.idle(found);
        }
    }
}
