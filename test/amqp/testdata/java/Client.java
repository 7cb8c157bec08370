import static java.nio.charset.StandardCharsets.UTF_8;

import com.rabbitmq.client.Channel;
import com.rabbitmq.client.Connection;
import com.rabbitmq.client.ConnectionFactory;
import com.rabbitmq.client.Delivery;
import com.rabbitmq.client.MessageProperties;
import com.rabbitmq.client.Recoverable;
import com.rabbitmq.client.RecoveryListener;
import java.io.IOException;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.LinkedBlockingQueue;

/**
 * Uses the Java client with its default options, which include automatic recovery. The argument is the
 * server's URL. The test restarts the server when the program prints a line.
 */
final class Client {
    private static final String EXCHANGE = "java.events";

    public static void main(String[] args) throws Exception {
        ConnectionFactory factory = new ConnectionFactory();
        factory.setUri(args[0]);
        try (Connection connection = factory.newConnection()) {
            CountDownLatch recovered = watchRecovery((Recoverable) connection);
            Channel channel = connection.createChannel();
            channel.confirmSelect();
            channel.basicQos(250);
            channel.exchangeDeclare(EXCHANGE, "fanout");
            var durable = subscribe(channel, channel.queueDeclare("java.orders", true, false, false, null).getQueue());
            var exclusive = subscribe(channel, channel.queueDeclare("java.cache", false, true, true, null).getQueue());
            var unnamed = subscribe(channel, channel.queueDeclare().getQueue());

            publish(channel, "before");
            expect(durable, "before", false);
            expect(exclusive, "before", false);
            expect(unnamed, "before", false);

            System.out.println("restart the server");
            recovered.await();

            // Only the durable queue still has the unacknowledged message.
            channel.basicAck(expect(durable, "before", true), false);
            publish(channel, "after");
            expect(durable, "after", false);
            expect(exclusive, "after", false);
            expect(unnamed, "after", false);
        }
    }

    private static CountDownLatch watchRecovery(Recoverable connection) {
        CountDownLatch recovered = new CountDownLatch(1);
        connection.addRecoveryListener(new RecoveryListener() {
            @Override
            public void handleRecoveryStarted(Recoverable unused) {}

            @Override
            public void handleRecovery(Recoverable unused) {
                recovered.countDown();
            }
        });
        return recovered;
    }

    private static BlockingQueue<Delivery> subscribe(Channel channel, String queue) throws IOException {
        BlockingQueue<Delivery> deliveries = new LinkedBlockingQueue<>();
        channel.queueBind(queue, EXCHANGE, "");
        channel.basicConsume(queue, (tag, delivery) -> deliveries.add(delivery), tag -> {});
        return deliveries;
    }

    private static void publish(Channel channel, String body) throws IOException, InterruptedException {
        channel.basicPublish(EXCHANGE, "", MessageProperties.PERSISTENT_TEXT_PLAIN, body.getBytes(UTF_8));
        channel.waitForConfirmsOrDie();
    }

    /** Checks the next delivery and returns its tag. */
    private static long expect(BlockingQueue<Delivery> deliveries, String body, boolean redelivered)
            throws InterruptedException {
        Delivery delivery = deliveries.take();
        String got = new String(delivery.getBody(), UTF_8);
        if (!got.equals(body) || delivery.getEnvelope().isRedeliver() != redelivered) {
            throw new AssertionError("got " + got + " in " + delivery.getEnvelope() + ", want " + body);
        }
        return delivery.getEnvelope().getDeliveryTag();
    }
}
