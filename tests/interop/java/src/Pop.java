import java.util.*;
import java.util.concurrent.*;
import java.util.function.Function;
import org.apache.commons.lang3.reflect.FieldUtils;
import org.apache.rocketmq.client.ClientConfig;
import org.apache.rocketmq.client.consumer.*;
import org.apache.rocketmq.client.consumer.listener.*;
import org.apache.rocketmq.client.impl.mqclient.*;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.common.message.*;
import org.apache.rocketmq.remoting.netty.NettyClientConfig;
import org.apache.rocketmq.remoting.protocol.header.*;

/** Pop consumption: single steps of the group "poppers" in the topic "Popped", and a push consumer. */
class Pop {
    private static final long TIMEOUT = 120_000;

    /** Uses a new connection, because the broker may have been killed since the last call. */
    private static <T> T call(Function<MQClientAPIExt, Future<T>> request) throws Exception {
        NettyClientConfig net = new NettyClientConfig();
        net.setConnectTimeoutMillis((int) TIMEOUT);
        MQClientAPIExt api = new MQClientAPIExt(new ClientConfig(), net, new DoNothingClientRemotingProcessor(null), null);
        api.start();
        try {
            return request.apply(api).get();
        } finally {
            new Thread(api::shutdown).start(); // it waits for seconds
        }
    }

    /** BROKER MAX ATTEMPT: with an attempt id the pop is ordered. Returns a line BODY/RETRIES=HANDLE for each message. */
    static String pop(String[] w) throws Exception {
        PopMessageRequestHeader h = new PopMessageRequestHeader();
        h.setConsumerGroup("poppers");
        h.setTopic("Popped");
        h.setQueueId(-1);
        h.setMaxMsgNums(Integer.parseInt(w[1]));
        h.setInvisibleTime(3_600_000);
        h.setOrder(!w[2].isEmpty());
        h.setAttemptId(w[2]);
        PopResult r = call(api -> api.popMessageAsync(w[0], "broker-a", h, TIMEOUT));
        StringBuilder lines = new StringBuilder();
        if (r.getPopStatus() == PopStatus.FOUND)
            for (MessageExt m : r.getMsgFoundList())
                lines.append(Clients.body(m) + "/" + m.getReconsumeTimes() + "=" + m.getProperty(MessageConst.PROPERTY_POP_CK) + "\n");
        return lines.toString();
    }

    /** BROKER HANDLE...: several handles make a batch. */
    static String ack(String[] w) throws Exception {
        AckMessageRequestHeader h = new AckMessageRequestHeader();
        h.setConsumerGroup("poppers");
        h.setTopic("Popped");
        h.setQueueId(0);
        h.setExtraInfo(w[1]);
        h.setOffset(ExtraInfoUtil.getQueueOffset(ExtraInfoUtil.split(w[1])));
        AckResult r = call(api -> w.length == 2 ? api.ackMessageAsync(w[0], h, TIMEOUT)
            : api.batchAckMessageAsync(w[0], "Popped", "poppers", Arrays.asList(w).subList(1, w.length), TIMEOUT));
        Console.check(r.getStatus() == AckStatus.OK, "" + r);
        return "";
    }

    /** BROKER HANDLE MILLISECONDS: changes the invisible time, and returns the new handle. */
    static String invisible(String[] w) throws Exception {
        ChangeInvisibleTimeRequestHeader h = new ChangeInvisibleTimeRequestHeader();
        h.setConsumerGroup("poppers");
        h.setTopic("Popped");
        h.setQueueId(0);
        h.setExtraInfo(w[1]);
        h.setOffset(ExtraInfoUtil.getQueueOffset(ExtraInfoUtil.split(w[1])));
        h.setInvisibleTime(Long.parseLong(w[2]));
        AckResult r = call(api -> api.changeInvisibleTimeAsync(w[0], "broker-a", h, TIMEOUT));
        Console.check(r.getStatus() == AckStatus.OK, "" + r);
        return r.getExtraInfo();
    }

    /** NAMESERVER BROKER: the broker tells a push consumer to pop. The first attempt for each message fails. */
    static String push(String[] w) throws Exception {
        DefaultMQProducer p = Clients.producer(w[0], "Pushed");
        List<String> want = Clients.sent(p, "Pushed", "a", 10);
        p.getDefaultMQProducerImpl().getMqClientFactory().getMQClientAPIImpl().setMessageRequestMode(w[1], "Pushed", "pushers", MessageRequestMode.POP, 0, TIMEOUT);
        DefaultMQPushConsumer c = Clients.consumer(w[0], "pushers", "Pushed", "*");
        c.setClientRebalance(false);
        Arrays.fill((int[]) FieldUtils.readField(c.getDefaultMQPushConsumerImpl(), "popDelayLevel", true), 0); // the first retry would take 10 s
        Set<String> got = ConcurrentHashMap.newKeySet();
        c.registerMessageListener((MessageListenerConcurrently) (ms, ctx) -> {
            if (ms.get(0).getReconsumeTimes() == 0) return ConsumeConcurrentlyStatus.RECONSUME_LATER;
            if (ms.get(0).getProperty(MessageConst.PROPERTY_POP_CK) != null) got.add(Clients.body(ms.get(0)));
            return ConsumeConcurrentlyStatus.CONSUME_SUCCESS;
        });
        c.start();
        Console.await("all messages are popped again", () -> got.containsAll(want));
        c.shutdown();
        p.shutdown();
        return "";
    }
}
