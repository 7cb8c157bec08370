package amqp_test

import (
	"bytes"
	"context"
	"io"
	"net/url"
	"os"
	"os/exec"
	"strings"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"
	"github.com/stretchr/testify/require"

	"nekoq/internal/proctree"
	"nekoq/services/testkit/process"
	"nekoq/services/testkit/slow"
	"nekoq/services/testkit/wait"
	"nekoq/test/harness"
)

const (
	python        = "/usr/bin/python3" // the interpreter that sees Debian's packages
	javaClassPath = "/usr/share/java/amqp-client.jar:/usr/share/java/slf4j-api.jar:/usr/share/java/slf4j-simple.jar"
)

// program prepares a client that runs in dir, and is killed if it hangs.
func program(t *testing.T, dir, name string, args ...string) *exec.Cmd {
	ctx, cancel := context.WithTimeout(t.Context(), 2*wait.Timeout)
	t.Cleanup(cancel)
	cmd := exec.CommandContext(ctx, name, args...)
	cmd.Dir, cmd.Env = dir, append(os.Environ(), "PYTHONDONTWRITEBYTECODE=1")
	return cmd
}

func runProgram(t *testing.T, cmd *exec.Cmd, env ...string) {
	t.Helper()
	var output bytes.Buffer
	cmd.Stdout, cmd.Stderr, cmd.Env = &output, &output, append(cmd.Env, env...)
	require.NoError(t, proctree.Run(cmd, 0), &output)
}

func TestClientsOnLocalSwitch(t *testing.T) {
	slow.Test(t, "needs Celery, pika and Node.js")
	t.Parallel()
	c := harness.StartLocalSwitch(t, bin, process.WithAMQP)
	address := "amqp://" + c.Nodes[0].AMQP

	runLibraries(t, c, address, address)
	t.Run("Celery", func(t *testing.T) {
		runProgram(t, program(t, "testdata/python", python, "celery_client.py"), "CELERY_BROKER_URL="+address)
	})
}

func TestClientsOnASecureCluster(t *testing.T) {
	slow.Test(t, "needs pika and Node.js")
	t.Parallel()
	c := harness.StartCluster(t, bin, process.StableLeader(process.WithAMQP)...)
	const password = "a long passphrase for the shop"
	c.MustNekoq("auth", "role", "set", "shop", "--rule", "allow read,write,admin topic/*", "--rule", "allow read,write,admin queue/*")
	c.MustNekoq("auth", "user", "set", "shop", "--role", "shop", "--password", password)
	token := strings.TrimSpace(c.MustNekoq("auth", "token", "create", "--for", "shop"))

	address := func(n *process.Nekoq, secret string) string {
		u := url.URL{Scheme: "amqps", User: url.UserPassword("shop", secret), Host: n.AMQP}
		wait.NoError(t, "the node accepts the login", func() error {
			conn, err := amqp091.DialTLS(u.String(), n.TLS.Clone())
			if err != nil {
				return err
			}
			return conn.Close()
		})
		return u.String()
	}
	runLibraries(t, c, address(c.Nodes[1], password), address(c.Nodes[2], token))

	_, err := amqp091.DialTLS("amqps://guest:guest@"+c.Nodes[0].AMQP, c.Nodes[0].TLS.Clone())
	require.ErrorContains(t, err, "403")
}

// runLibraries runs the clients that publish through one URL and consume through another.
func runLibraries(t *testing.T, c *harness.Cluster, producer, consumer string) {
	t.Run("pika", func(t *testing.T) {
		runProgram(t, program(t, "testdata/python", python, "pika_client.py", producer, consumer), "SSL_CERT_FILE="+c.CAFile)
	})

	t.Run("amqplib", func(t *testing.T) {
		dir := t.TempDir()
		runProgram(t, program(t, "testdata/node", "cp", "package.json", "package-lock.json", "client.js", dir))
		runProgram(t, program(t, dir, "npm", "ci", "--omit=dev", "--ignore-scripts", "--no-audit", "--no-fund", "--prefer-offline"))
		runProgram(t, program(t, dir, "node", "client.js", producer, consumer), "NODE_EXTRA_CA_CERTS="+c.CAFile)
	})

	t.Run("amqp091-go", func(t *testing.T) {
		open := func(address string) *amqp091.Channel {
			conn, err := amqp091.DialTLS(address, c.Nodes[0].TLS.Clone())
			require.NoError(t, err)
			t.Cleanup(func() { _ = conn.Close() })
			ch, err := conn.Channel()
			require.NoError(t, err)
			return ch
		}
		commitAndConsume(t, open(producer), open(consumer))
	})
}

func commitAndConsume(t *testing.T, producer, consumer *amqp091.Channel) {
	queue, err := consumer.QueueDeclare("", false, true, true, false, nil)
	require.NoError(t, err)
	headers := amqp091.Table{"region": "eu", "version": int32(2)}
	require.NoError(t, consumer.QueueBind(queue.Name, "", "amq.headers", false, headers))
	deliveries, err := consumer.Consume(queue.Name, "", false, false, false, false, nil)
	require.NoError(t, err)

	require.NoError(t, producer.Tx())
	for i, end := range []func() error{producer.TxRollback, producer.TxCommit} {
		message := amqp091.Publishing{Headers: headers, Body: []byte{byte(i)}}
		require.NoError(t, producer.PublishWithContext(t.Context(), "amq.headers", "", false, false, message))
		require.NoError(t, end())
	}

	d := wait.Receive(t, "the committed message", deliveries)
	require.Equal(t, []byte{1}, d.Body)
	require.Equal(t, headers, d.Headers)
	require.NoError(t, d.Ack(false))
}

func TestJavaClientRecoversFromACrash(t *testing.T) {
	slow.Test(t, "needs a JDK and RabbitMQ's Java client")
	t.Parallel()
	dir := t.TempDir()
	runProgram(t, program(t, "testdata/java", "javac", "-Xlint:all", "-Werror", "-cp", javaClassPath, "-d", dir, "Client.java"))
	c := harness.StartLocalSwitch(t, bin, process.WithAMQP)

	cmd := program(t, dir, "java", "-cp", javaClassPath+":.", "Client", "amqp://"+c.Nodes[0].AMQP)
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	stdout, err := cmd.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, cmd.Start())

	if _, err := io.ReadFull(stdout, make([]byte, 1)); err == nil {
		c.Nodes[0].Kill()
		c.Restart(c.Nodes[0])
	}
	require.NoError(t, cmd.Wait(), &stderr)
}
