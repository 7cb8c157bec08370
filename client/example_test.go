package client_test

import (
	"context"
	"fmt"
	"log"
	"time"

	"nekoq/client"
	numgenapi "nekoq/numgen/api"
	schedulingapi "nekoq/scheduling/api"
	"nekoq/services/errs"
	"nekoq/services/operation"
)

// connect creates a client as ExampleNew does. TestExamples in test/client runs these examples against a server,
// and compares their output with the comments that begin with "Prints:".
func connect() *client.Client {
	cfg, err := client.ConfigFromEnv()
	if err != nil {
		log.Fatal(err)
	}
	c, err := client.New(cfg)
	if err != nil {
		log.Fatal(err)
	}
	return c
}

// A program creates one client and shares it. The function connect of the other examples does the same.
func ExampleNew() {
	ctx := context.Background()
	cfg, err := client.ConfigFromEnv()
	if err != nil {
		log.Fatal(err)
	}
	c, err := client.New(cfg)
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()

	if err := c.Ping(ctx); err != nil {
		log.Fatal(err)
	}
	fmt.Println("connected")
	// Prints: connected
}

// Every error has a code. Test the code, since the message may change between releases.
func Example_errors() {
	ctx := context.Background()
	c := connect()
	defer c.Close()

	_, err := c.KV().Get(ctx, "missing")
	if errs.Has(err, errs.NotFound) {
		fmt.Println("no such key")
	}

	_, err = c.KV().Put(ctx, "", []byte("a value without a key"))
	fmt.Println("code:", errs.CodeOf(err))
	fmt.Println("retryable:", errs.From(err).Retryable())
	// Prints:
	// no such key
	// code: invalid_argument
	// retryable: false
}

func ExampleKV() {
	ctx := context.Background()
	c := connect()
	defer c.Close()

	written, err := c.KV().Put(ctx, "billing/db", []byte("db1"))
	if err != nil {
		log.Fatal(err)
	}

	// This write fails if another client has changed the key in the meantime.
	if _, err := c.KV().CompareAndSet(ctx, "billing/db", written.Revision, []byte("db2")); err != nil {
		log.Fatal(err)
	}

	got, err := c.KV().Get(ctx, "billing/db")
	if err != nil {
		log.Fatal(err)
	}
	fmt.Printf("%s, version %d\n", got.Value, got.Version)
	// Prints: db2, version 2
}

func ExampleKV_Watch() {
	ctx := context.Background()
	c := connect()
	defer c.Close()

	watch, err := c.KV().Watch(ctx, "billing/")
	if err != nil {
		log.Fatal(err)
	}
	defer watch.Close()

	if _, err := c.KV().Put(ctx, "billing/db", []byte("db1")); err != nil {
		log.Fatal(err)
	}

	// Next waits for changes. A program calls it in a loop.
	events, err := watch.Next(ctx)
	if err != nil {
		log.Fatal(err)
	}
	for _, e := range events {
		if e.Kind == client.KeyPut {
			fmt.Printf("%s = %s\n", e.KV.Key, e.KV.Value)
		}
	}
	// Prints: billing/db = db1
}

// A transaction writes both keys if its condition holds, and neither otherwise.
func ExampleKV_Txn() {
	ctx := context.Background()
	c := connect()
	defer c.Close()

	for _, guest := range []string{"ann", "bob"} {
		result, err := c.KV().Txn().
			If(client.IfMissing("seats/12A")).
			Then(client.OpPut("seats/12A", []byte(guest)), client.OpPut("guests/"+guest, []byte("12A"))).
			Commit(ctx)
		if err != nil {
			log.Fatal(err)
		}
		fmt.Println(guest, "has the seat:", result.Succeeded)
	}
	// Prints:
	// ann has the seat: true
	// bob has the seat: false
}

func ExampleLocks_Acquire() {
	ctx := context.Background()
	c := connect()
	defer c.Close()

	// If this program dies, its session expires after 10 seconds and releases the lock.
	session, err := c.Leases().Session(ctx, 10*time.Second)
	if err != nil {
		log.Fatal(err)
	}
	defer session.Close(context.WithoutCancel(ctx)) // must also work if ctx has been canceled

	lock, err := c.Locks().Acquire(ctx, session, "migration", "host1")
	if err != nil {
		log.Fatal(err)
	}

	// The fencing token makes a write fail once the lock is no longer held.
	fenced := client.WhileHeld(lock.FencingToken())
	_, err = c.KV().Put(ctx, "schema", []byte("v2"), fenced)
	fmt.Println("while held:", err)

	if err := lock.Release(ctx); err != nil {
		log.Fatal(err)
	}
	_, err = c.KV().Put(ctx, "schema", []byte("v3"), fenced)
	fmt.Println("after the release:", errs.CodeOf(err))
	// Prints:
	// while held: <nil>
	// after the release: stale_token
}

// A sequence counts without gaps. A generator that was not created first issues time-based IDs.
func ExampleNumgen_IDs() {
	ctx := context.Background()
	c := connect()
	defer c.Close()

	if _, err := c.Numgen().Create(ctx, numgenapi.CreateRequest{Name: "invoices", Kind: "sequence"}); err != nil {
		log.Fatal(err)
	}

	ids, err := c.Numgen().IDs(ctx, "invoices", 3)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(ids)
	// Prints: [1 2 3]
}

// A provider registers an instance, and a consumer finds it by the name of the service.
func ExampleNaming() {
	ctx := context.Background()
	c := connect()
	defer c.Close()

	// The client sends heartbeats until the registration is closed.
	registered, err := c.Naming().Register(ctx, client.Registration{
		Service:      "search",
		InstanceSpec: client.InstanceSpec{Addresses: []string{"192.0.2.7"}, Port: 8080},
	})
	if err != nil {
		log.Fatal(err)
	}
	defer registered.Close(context.WithoutCancel(ctx)) // must also work if ctx has been canceled

	found, err := c.Naming().Resolve(ctx, "search", client.InstanceFilter{Healthy: true})
	if err != nil {
		log.Fatal(err)
	}
	for _, instance := range found.Instances {
		fmt.Println(instance.Addresses[0], instance.Port)
	}
	// Prints: 192.0.2.7 8080
}

// A program reads its configuration at the start, and is notified of each new version.
func ExampleConf_Subscribe() {
	ctx := context.Background()
	c := connect()
	defer c.Close()

	changes := make(chan *client.ConfSet, 1)
	listener, err := c.Conf().Subscribe(ctx, client.ConfSubscription{
		Group:    "checkout",
		OnChange: func(_, now *client.ConfSet) { changes <- now },
	})
	if err != nil {
		log.Fatal(err)
	}
	defer listener.Close()
	fmt.Println("default:", listener.Current().Text("currency", "USD"))

	_, err = c.Conf().Publish(ctx, client.ConfPublish{
		Address: client.ConfAddress{Area: "default", Group: "checkout", Key: "currency"},
		Bytes:   []byte("EUR"),
	})
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("published:", (<-changes).Text("currency", "USD"))
	// Prints:
	// default: USD
	// published: EUR
}

// A producer publishes to a topic, and a binding routes the message to the consumer's queue.
func ExampleMQ() {
	ctx := context.Background()
	c := connect()
	defer c.Close()

	mq := c.MQ()
	if _, err := mq.CreateTopic(ctx, "orders", client.TopicSpec{}); err != nil {
		log.Fatal(err)
	}
	if _, err := mq.CreateQueue(ctx, "mail", client.QueueSpec{}); err != nil {
		log.Fatal(err)
	}
	if _, err := mq.Bind(ctx, client.Binding{Topic: "orders", Queue: "mail", Key: "order.*"}); err != nil {
		log.Fatal(err)
	}

	if _, err := mq.Publish(ctx, "orders", client.NewMessageOf("order.created", []byte("two apples"))); err != nil {
		log.Fatal(err)
	}

	// Subscribe runs until its context ends, which here is after the first message.
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	err := mq.Subscribe(ctx, client.Subscription{
		Queue: "mail",
		Handle: func(_ context.Context, m *client.Message) error {
			fmt.Printf("%s: %s\n", m.Key, m.Bytes())
			cancel()
			return nil // An error would cause a redelivery.
		},
	})
	if err != nil {
		log.Fatal(err)
	}
	// Prints: order.created: two apples
}

// A producer sends an object straight to a queue, and the handler receives it typed.
func ExampleMessage() {
	ctx := context.Background()
	c := connect()
	defer c.Close()

	type Parcel struct {
		To string `json:"to"`
	}

	mq := c.MQ()
	if _, err := mq.CreateQueue(ctx, "labels", client.QueueSpec{}); err != nil {
		log.Fatal(err)
	}

	message, err := client.NewMessageJSON("", Parcel{To: "Oslo"})
	if err != nil {
		log.Fatal(err)
	}
	message.Headers = []client.MessageHeader{{Name: "carrier", Value: "post"}}
	if _, err := mq.Enqueue(ctx, "labels", message); err != nil {
		log.Fatal(err)
	}

	// Subscribe runs until its context ends, which here is after the first message.
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	err = mq.Subscribe(ctx, client.Subscription{
		Queue: "labels",
		Handle: client.HandleJSON(func(_ context.Context, m *client.Message, parcel Parcel) error {
			fmt.Println("attempt", m.Attempt, "by", m.Headers.Get("carrier"), "to", parcel.To)
			cancel()
			return nil
		}),
	})
	if err != nil {
		log.Fatal(err)
	}
	// Prints: attempt 1 by post to Oslo
}

// A reminder is sent with a delay, and only once although the producer repeats it.
func ExamplePublication() {
	ctx := context.Background()
	c := connect()
	defer c.Close()

	mq := c.MQ()
	if _, err := mq.CreateQueue(ctx, "reminders", client.QueueSpec{}); err != nil {
		log.Fatal(err)
	}

	message := client.NewMessageOf("", []byte("your basket is waiting"))
	message.ID = "basket-21"
	for range 2 {
		published, err := mq.Send(ctx, client.Publication{
			Queue:    "reminders",
			Delay:    operation.Duration(2 * time.Hour),
			Messages: []client.NewMessage{message},
		})
		if err != nil {
			log.Fatal(err)
		}
		fmt.Println("duplicates:", published.Duplicates)
	}
	// Prints:
	// duplicates: 0
	// duplicates: 1
}

// A worker executes the runs of the jobs that target its queue.
func ExampleJobs_Work() {
	ctx := context.Background()
	c := connect()
	defer c.Close()

	job := client.JobSpec{Target: client.JobTarget{Worker: &schedulingapi.WorkerTarget{Queue: "reports"}}}
	if _, err := c.Jobs().Set(ctx, "default", "sales", job); err != nil {
		log.Fatal(err)
	}
	if _, err := c.Jobs().Run(ctx, "default", "sales", map[string]string{"day": "Monday"}); err != nil {
		log.Fatal(err)
	}

	// Work runs until its context ends, which here is after the first run.
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	err := c.Jobs().Work(ctx, client.JobWorker{
		Queues: []string{"reports"},
		Do: func(_ context.Context, run *client.JobRun) error {
			fmt.Println("report for", run.Params["day"])
			run.Result("42 pages")
			cancel()
			return nil // An error would fail the run.
		},
	})
	if err != nil {
		log.Fatal(err)
	}
	// Prints: report for Monday
}
