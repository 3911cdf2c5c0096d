import com.sun.jna.*;
import java.lang.reflect.Field;
import java.nio.ByteBuffer;
import java.util.*;
import java.util.concurrent.*;
import java.util.concurrent.atomic.*;
import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.client.consumer.listener.*;
import org.apache.rocketmq.common.message.MessageExt;
import org.apache.rocketmq.store.*;
import org.apache.rocketmq.store.logfile.MappedFile;
import org.apache.rocketmq.store.util.LibC;

/** Replays of a backlog, by RocketMQ's store and by its push consumer. A result is "BYTES NANOSECONDS". */
class CatchUp {
    private static final int BATCH = 32, PAGE = 4096;
    private static volatile long touched; // keeps the compiler from removing reads

    /** NAME PERCENT: sets the share of the memory beyond which a store applies its limits for pulls from disk. */
    static String memoryRatio(String[] w) {
        Servers.stores.get(w[0]).getMessageStoreConfig().setAccessMessageInMemoryMaxRatio(Integer.parseInt(w[1]));
        return "";
    }

    /** NAME: removes the pages of a store's log and queues from this process, because mapped pages cannot be evicted. */
    static String releasePages(String[] w) throws Exception {
        DefaultMessageStore store = (DefaultMessageStore) Servers.stores.get(w[0]);
        List<MappedFile> files = new ArrayList<>(store.getCommitLog().getMappedFileQueue().getMappedFiles());
        Field queueFiles = ConsumeQueue.class.getDeclaredField("mappedFileQueue");
        queueFiles.setAccessible(true);
        for (var topic : store.getConsumeQueueTable().values())
            for (var queue : topic.values()) files.addAll(((MappedFileQueue) queueFiles.get(queue)).getMappedFiles());
        for (MappedFile file : files) {
            Pointer start = Native.getDirectBufferPointer(file.getMappedByteBuffer());
            int result = LibC.INSTANCE.madvise(start, new NativeLong(file.getFileSize()), LibC.MADV_DONTNEED);
            Console.check(result == 0, "madvise fails for " + file.getFileName());
        }
        return "";
    }

    /** NAME TOPIC QUEUES MILLIS: reads each queue of a store in its own thread. The start of the threads is not timed. */
    static String replay(String[] w) throws Exception {
        MessageStore store = Servers.stores.get(w[0]);
        int queues = Integer.parseInt(w[2]);
        ThreadPoolExecutor threads = (ThreadPoolExecutor) Executors.newFixedThreadPool(queues);
        try {
            threads.prestartAllCoreThreads();
            long began = System.nanoTime();
            long deadline = began + TimeUnit.MILLISECONDS.toNanos(Long.parseLong(w[3]));
            List<Future<Long>> readers = new ArrayList<>();
            for (int i = 0; i < queues; i++) {
                int queue = i;
                readers.add(threads.submit(() -> readQueue(store, w[1], queue, deadline)));
            }
            long bytes = 0;
            for (Future<Long> reader : readers) bytes += reader.get();
            return bytes + " " + (System.nanoTime() - began);
        } finally {
            threads.shutdown();
            threads.awaitTermination(1, TimeUnit.MINUTES);
        }
    }

    /** Touches each page of each record, because the store returns mappings that it has not read. */
    private static long readQueue(MessageStore store, String topic, int queue, long deadline) throws Exception {
        long end = store.getMaxOffsetInQueue(topic, queue);
        long offset = 0, bytes = 0, sum = 0;
        while (offset < end && System.nanoTime() < deadline) {
            GetMessageResult batch = store.getMessage("group", topic, queue, offset, BATCH, null);
            Console.check(batch.getStatus() == GetMessageStatus.FOUND, batch.getStatus().name());
            for (ByteBuffer record : batch.getMessageBufferList()) {
                for (int at = 0; at < record.limit(); at += PAGE) sum += record.get(at);
                sum += record.get(record.limit() - 1);
            }
            bytes += batch.getBufferTotalSize();
            offset = batch.getNextBeginOffset();
            batch.release();
        }
        touched = sum;
        return bytes;
    }

    /** NAMESERVER TOPIC BYTES MILLIS: a new group consumes a topic of that size. The time starts at its first message. */
    static String consume(String[] w) throws Exception {
        long all = Long.parseLong(w[2]);
        AtomicLong bytes = new AtomicLong();
        CompletableFuture<Long> first = new CompletableFuture<>();
        CountDownLatch done = new CountDownLatch(1);
        DefaultMQPushConsumer consumer = Clients.consumer(w[0], "group" + System.nanoTime(), w[1], "*");
        consumer.setConsumeMessageBatchMaxSize(BATCH);
        consumer.registerMessageListener((MessageListenerConcurrently) (messages, context) -> {
            first.complete(System.nanoTime());
            long size = messages.stream().mapToLong(MessageExt::getStoreSize).sum();
            if (bytes.addAndGet(size) >= all) done.countDown();
            return ConsumeConcurrentlyStatus.CONSUME_SUCCESS;
        });
        consumer.start();
        try {
            long began = first.get(1, TimeUnit.MINUTES);
            done.await(Long.parseLong(w[3]), TimeUnit.MILLISECONDS);
            return bytes.get() + " " + (System.nanoTime() - began);
        } finally {
            consumer.shutdown();
        }
    }
}
