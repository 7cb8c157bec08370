// Uses Paho's synchronous C client with its default options. Argument: the URL of a node.
#include <MQTTClient.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define CHECK(condition)                                              \
	do {                                                          \
		if (!(condition)) {                                   \
			fprintf(stderr, "failed: %s\n", #condition);  \
			exit(1);                                      \
		}                                                     \
	} while (0)

static const char topic[] = "c/readings";
static const unsigned long patience_ms = 180000; // for a busy machine

// receive checks the next message, and returns how many properties it has.
static int receive(MQTTClient client, int qos)
{
	char *name = NULL;
	int length = 0;
	MQTTClient_message *message = NULL;
	while (message == NULL) {
		CHECK(MQTTClient_receive(client, &name, &length, &message, 1000) == MQTTCLIENT_SUCCESS);
	}

	CHECK(strcmp(name, topic) == 0 && message->qos == qos);
	CHECK(message->payloadlen == 2 && memcmp(message->payload, "21", 2) == 0);
	int count = message->properties.count;
	MQTTClient_freeMessage(&message);
	MQTTClient_free(name);
	return count;
}

static void use_mqtt311(const char *url)
{
	MQTTClient client;
	MQTTClient_connectOptions options = MQTTClient_connectOptions_initializer;
	CHECK(MQTTClient_create(&client, url, "c-311", MQTTCLIENT_PERSISTENCE_NONE, NULL) == MQTTCLIENT_SUCCESS);
	CHECK(MQTTClient_setCommandTimeout(client, patience_ms) == MQTTCLIENT_SUCCESS);
	CHECK(MQTTClient_connect(client, &options) == MQTTCLIENT_SUCCESS);
	CHECK(MQTTClient_subscribe(client, "c/+", 2) == MQTTCLIENT_SUCCESS);

	for (int qos = 0; qos <= 2; qos++) {
		CHECK(MQTTClient_publish(client, topic, 2, "21", qos, 0, NULL) == MQTTCLIENT_SUCCESS);
		receive(client, qos);
	}

	CHECK(MQTTClient_disconnect(client, 0) == MQTTCLIENT_SUCCESS);
	MQTTClient_destroy(&client);
}

static void use_mqtt5(const char *url)
{
	MQTTClient client;
	MQTTClient_createOptions creation = MQTTClient_createOptions_initializer;
	creation.MQTTVersion = MQTTVERSION_5;
	MQTTClient_connectOptions options = MQTTClient_connectOptions_initializer5;
	CHECK(MQTTClient_createWithOptions(&client, url, "c-5", MQTTCLIENT_PERSISTENCE_NONE, NULL, &creation) == MQTTCLIENT_SUCCESS);
	CHECK(MQTTClient_setCommandTimeout(client, patience_ms) == MQTTCLIENT_SUCCESS);

	MQTTResponse response = MQTTClient_connect5(client, &options, NULL, NULL);
	CHECK(response.reasonCode == MQTTREASONCODE_SUCCESS);
	MQTTResponse_free(response);
	CHECK(MQTTClient_subscribe5(client, "c/+", 2, NULL, NULL).reasonCode == MQTTREASONCODE_GRANTED_QOS_2);

	MQTTProperties properties = MQTTProperties_initializer;
	MQTTProperty format = {.identifier = MQTTPROPERTY_CODE_PAYLOAD_FORMAT_INDICATOR, .value.byte = 1};
	CHECK(MQTTProperties_add(&properties, &format) == 0);
	for (int qos = 0; qos <= 2; qos++) {
		CHECK(MQTTClient_publish5(client, topic, 2, "21", qos, 0, &properties, NULL).reasonCode == MQTTREASONCODE_SUCCESS);
		CHECK(receive(client, qos) == 1);
	}
	MQTTProperties_free(&properties);

	CHECK(MQTTClient_disconnect5(client, 0, MQTTREASONCODE_NORMAL_DISCONNECTION, NULL) == MQTTCLIENT_SUCCESS);
	MQTTClient_destroy(&client);
}

int main(int argc, char **argv)
{
	CHECK(argc == 2);
	use_mqtt311(argv[1]);
	use_mqtt5(argv[1]);
	return 0;
}
