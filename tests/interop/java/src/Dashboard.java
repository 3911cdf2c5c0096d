import java.util.*;
import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.common.message.*;
import org.apache.rocketmq.tools.admin.DefaultMQAdminExt;

/** Calls of rocketmq-dashboard and rocketmq-exporter, through the library that both use. */
class Dashboard {
    private static void equal(String what, Object got, Object want) {
        Console.check(String.valueOf(got).equals(String.valueOf(want)), what + " is " + got + " instead of " + want);
    }

    /** NAMESERVER BROKER. The topic Shown must exist. */
    static String run(String[] w) throws Exception {
        String at = w[1], topic = "Shown", group = "viewers";
        DefaultMQProducer p = Clients.producer(w[0], topic);
        List<String> sent = Clients.sent(p, topic, "paid", 10);
        DefaultMQPushConsumer c = Clients.consumer(w[0], group, topic, "*");
        Queue<MessageExt> got = Clients.note(c);
        c.start();
        Clients.once(sent, List.of(got));
        DefaultMQAdminExt a = new DefaultMQAdminExt(60000);
        a.setNamesrvAddr(w[0]);
        a.setInstanceName("dashboard");
        a.setMqClientApiTimeout(60000);
        a.start();

        var client = p.getDefaultMQProducerImpl().getMqClientFactory();
        Set<String> system = client.getMQClientAPIImpl().getSystemTopicList(60000).getTopicList();
        Console.check(system.containsAll(List.of("TBW102", "DefaultCluster", "broker-a")) && !system.contains(topic), "system topics " + system);
        equal("topics", a.fetchTopicsByCLuster("DefaultCluster").getTopicList().contains(topic), true);
        equal("topics of another cluster", a.fetchTopicsByCLuster("other").getTopicList(), "[]");
        equal("groups", a.queryTopicConsumeByWho(topic).getGroupList(), List.of(group));

        Console.await("a heartbeat", () -> client.sendHeartbeatToAllBrokerWithLock() && a.getAllProducerInfo(at).getData().containsKey("producers"));
        equal("producer", a.getAllProducerInfo(at).getData().get("producers").get(0).getClientId(), client.getClientId());
        equal("connection", a.examineProducerConnectionInfo("producers", topic).getConnectionSet().iterator().next().getClientId(), client.getClientId());

        Console.await("commits", () -> a.examineConsumeStats(group, topic).computeTotalDiff() == 0);
        String id = a.examineConsumerConnectionInfo(group).getConnectionSet().iterator().next().getClientId();
        equal("status", a.getConsumeStatus(topic, group, "").get(id).values(), "[10]");
        equal("running", a.getConsumerRunningInfo(group, id, false).getMqTable().get(new MessageQueue(topic, "broker-a", 0)).getCommitOffset(), 10);

        int bytes = got.stream().mapToInt(MessageExt::getStoreSize).sum();
        for (Object[] row : new Object[][] {
            {"TOPIC_PUT_NUMS", topic, 10}, {"TOPIC_PUT_SIZE", topic, bytes}, {"BROKER_PUT_NUMS", "DefaultCluster", 10},
            {"GROUP_GET_NUMS", "Shown@viewers", 10}, {"GROUP_GET_SIZE", "Shown@viewers", bytes}, {"BROKER_GET_NUMS", "DefaultCluster", 10},
        }) equal("" + row[0], a.viewBrokerStatsData(at, "" + row[0], "" + row[1]).getStatsDay().getSum(), row[2]);
        equal("bytes", a.fetchBrokerRuntimeStats(at).getTable().get("putMessageSizeTotal"), bytes);

        MessageClientExt m = (MessageClientExt) got.peek();
        equal("track", a.messageTrackDetail(m).get(0).getTrackType(), "CONSUMED");
        equal("resend", a.consumeMessageDirectly(group, id, topic, m.getOffsetMsgId()).getConsumeResult(), "CR_SUCCESS");
        equal("received", got.size(), 11);
        client.getMQClientAPIImpl().consumerSendMessageBack(at, "broker-a", m, group, -1, 60000, 0);
        equal("sent back", a.viewBrokerStatsData(at, "SNDBCK_PUT_NUMS", "Shown@viewers").getStatsDay().getSum(), 1);
        a.shutdown();
        c.shutdown();
        p.shutdown();
        return "";
    }
}
