package auth

// The kinds of the service mq that rules on MQTT's topic filters apply to.
const (
	// MQTTMessages is all messages that match Name, which is an MQTT topic or a filter, and belong to Topic.
	MQTTMessages = "mqtt"
	// MQTTSubscription is a subscription to the filter Name. It is allowed if some of its messages may be.
	MQTTSubscription = "mqtt_subscription"
)

// EveryTopic is the Topic of MQTTMessages that stands for all of NekoQ's topics, present and future.
const EveryTopic = "\x00"

// IsMQTT reports whether r has one of the kinds of MQTT.
func (r Resource) IsMQTT() bool {
	return r.Service == "mq" && (r.Kind == MQTTMessages || r.Kind == MQTTSubscription)
}

// TopicMap relates MQTT's topics to NekoQ's. Implementations must be comparable, and differ when the topics do.
type TopicMap interface {
	Reach(filter string) Reach
}

// Reach says where the messages that match an MQTT topic filter belong.
type Reach struct {
	Topics   []string // NekoQ's topics that own some of them
	AnyTopic bool     // the filter starts with a wildcard, so Topics lists none
	Outside  bool     // some belong to no topic
	OnlyMQTT bool     // no other protocol carries them
}
