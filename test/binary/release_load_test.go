package binary_test

import (
	"context"
	"fmt"
	"path/filepath"
	"strconv"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/client"
	mqapi "nekoq/mq/api"
	"nekoq/services/operation"
	"nekoq/services/testkit/wait"
)

// loadPrefix begins the names of the topics, queues and pipelines of startPipelineLoad.
const loadPrefix = "load-"

// startPipelineLoad keeps writing numbers as keys, as messages, and as lines of a file in the runtime's directory.
// Two pipelines copy the messages and the lines. finish requires that no write has failed, that every node has
// every key, and that each pipeline has delivered each number once.
func (c *cluster) startPipelineLoad(dir string) (finish func()) {
	n, input, file := c.Nodes[0], loadPrefix+"input", filepath.Join(dir, "numbers.txt")
	sources := map[string]string{
		loadPrefix + "messages": `"source":{"queue":"` + input + `"},"labels":{"fleet":"yes"}`, // not on a LocalSwitch's own runtime
		loadPrefix + "lines":    `"source":{"file":{"path":"numbers.*"}}`,
	}
	c.createBoundQueue(input)
	for name, source := range sources {
		c.createBoundQueue(name)
		c.write(n, "PUT", "/v1/pipelines/"+name, `{`+source+`,"steps":[{"jq":".data | tonumber | {n: .}"}],"sink":{"topic":"`+name+`"}}`)
	}

	keys := &acked{values: map[string]string{}}
	write := func(number string) error {
		if _, err := c.Client.KV().Put(c.T.Context(), "w/"+number, []byte(number)); err != nil {
			return err
		}
		keys.add("w/"+number, number)
		if _, err := c.Client.MQ().Publish(c.T.Context(), input, client.NewMessage{Content: mqapi.Content{Text: &number}}); err != nil {
			return err
		}
		return appendLine(file, number)
	}

	ctx, stop := context.WithCancel(c.T.Context())
	ended := make(chan error, 1)
	go func() {
		var err error
		for i := 0; err == nil && ctx.Err() == nil; i++ {
			err = write(strconv.Itoa(i))
			pause(ctx, 20*time.Millisecond)
		}
		ended <- err
	}()

	for name := range sources {
		wait.For(c.T, name+" has a position", func() bool {
			pipeline, err := c.Client.Pipelines().Get(ctx, name)
			return err == nil && pipeline.Counts.Written > 0
		})
	}
	return func() {
		stop()
		require.NoError(c.T, wait.Receive(c.T, "the load ends", ended))
		keys.requireOnAllNodes(c)
		for name := range sources {
			c.requireEachNumberOnce(name, len(keys.values))
		}
	}
}

// createBoundQueue creates a topic and a queue of one name, and binds them.
func (c *cluster) createBoundQueue(name string) {
	c.write(c.Nodes[0], "PUT", "/v1/mq/topics/"+name, `{}`)
	c.write(c.Nodes[0], "PUT", "/v1/mq/queues/"+name, `{}`)
	c.write(c.Nodes[0], "POST", "/v1/mq/bindings", `{"topic":"`+name+`","queue":"`+name+`"}`)
}

// requireEachNumberOnce empties a queue, which must receive the numbers below count.
func (c *cluster) requireEachNumberOnce(queue string, count int) {
	missing := map[string]bool{}
	for i := range count {
		missing[fmt.Sprintf(`{"n":%d}`, i)] = true
	}

	wait.NoError(c.T, queue+" has all records", func() error {
		taken, err := c.Client.MQ().Take(c.T.Context(), client.TakeMessages{Queue: queue, Max: 1000, AckWait: operation.Duration(time.Hour)})
		require.NoError(c.T, err)
		for _, message := range taken {
			record := string(message.Bytes())
			require.True(c.T, missing[record], "%s: %s is repeated, or was never written", queue, record)
			delete(missing, record)
		}

		if len(missing) > 0 || len(taken) > 0 {
			return fmt.Errorf("%d of %d are missing", len(missing), count)
		}
		return nil
	})
}
