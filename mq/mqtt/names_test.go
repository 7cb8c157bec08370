package mqtt_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/mq/api"
	"nekoq/services/testkit/virtual"
	mqtt "nekoq/test/mqttclient"
)

func TestFirstLevelNamesATopic(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t)
		edge := b.addUser("edge", "allow read,write topic", "allow read,write queue")
		stranger := b.connect(b.addUser("stranger", "allow read,write topic/spBv1"))
		call(b, &api.SetTopic, &api.SetTopicRequest{Topic: "spBv1"})

		for _, name := range []string{"spBv1.0", "$aws", "猫", "50%"} {
			d := b.connect(edge)
			require.Equal(t, byte(0x87), d.publish(name+"/plant", ""), name)

			b.makeQueue(name, name, api.QueueSpec{})
			call(b, &api.SetTopic, &api.SetTopicRequest{Topic: name})
			watcher := b.connect(edge).subscribe(name+"/#", 1)
			require.Equal(t, byte(0x87), stranger.publish(name+"/plant", ""), name)
			require.Zero(t, d.publish(name+"/plant/NBIRTH", ""), name)
			require.Equal(t, name+"/plant/NBIRTH", watcher.receive().Topic)
			require.Equal(t, "plant.NBIRTH", b.take(name).Key)

			worker := b.connect(edge).subscribe("$queue/"+name, 1)
			d.send(mqtt.Message{Topic: name})
			require.Equal(t, name, worker.receive().Topic)
			call(b, &api.Publish, &api.PublishRequest{Topic: name, Messages: []api.NewMessage{{Key: "plant.NCMD"}}})
			require.Equal(t, name+"/plant/NCMD", worker.receive().Topic)
		}
	})
}
