package sdk_test

import (
	"bufio"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"fmt"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"

	"nekoq/client"
	"nekoq/services/testkit/wait"
)

// goRunner is the runner of the Go SDK, in a process of its own like the others.
type goRunner struct {
	c       *client.Client
	name    string
	loops   sync.WaitGroup
	closers []func(context.Context) error

	registered *client.Registered // by the last command "register"
}

func runGoRunner() error {
	c, err := connectGoRunner()
	if err != nil {
		return err
	}
	defer c.Close()

	r := &goRunner{c: c, name: os.Getenv("SCENARIO_NAME")}
	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	if err := r.start(ctx); err != nil {
		return err
	}
	fmt.Println("ready", r.name)

	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		words := strings.Fields(lines.Text())
		result, err := r.execute(ctx, words[0], words[1:])
		if err != nil {
			return fmt.Errorf("%s: %w", lines.Text(), err)
		}
		fmt.Println(words[0], result)
	}

	stop()
	r.loops.Wait()
	for _, closer := range r.closers {
		if err := closer(context.Background()); err != nil {
			return err
		}
	}
	return nil
}

func connectGoRunner() (*client.Client, error) {
	pem, err := os.ReadFile(os.Getenv("SCENARIO_CA"))
	if err != nil {
		return nil, err
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(pem)

	key := os.Getenv("SCENARIO_KEY") + ":" + os.Getenv("SCENARIO_SECRET")
	return client.New(client.Config{
		Endpoints: strings.Split(os.Getenv("SCENARIO_ENDPOINTS"), ","), NoDiscovery: true, Timeout: wait.Timeout,
		TLS: &tls.Config{RootCAs: roots}, Token: "Basic " + base64.StdEncoding.EncodeToString([]byte(key)),
	})
}

// loop runs f until ctx ends. An earlier return ends the process.
func (r *goRunner) loop(ctx context.Context, f func() error) {
	r.loops.Go(func() {
		err := f()
		if ctx.Err() == nil {
			exitOn(fmt.Errorf("a loop ended: %w", err))
		}
	})
}

func (r *goRunner) start(ctx context.Context) error {
	r.loop(ctx, func() error {
		return r.c.MQ().Subscribe(ctx, client.Subscription{Queue: r.name, Handle: handleMessage})
	})
	r.loop(ctx, func() error { return r.watch(ctx) })
	r.loop(ctx, func() error {
		return r.c.Jobs().Work(ctx, client.JobWorker{Queues: []string{r.name}, Do: r.handleRun})
	})

	report := func(_, now *client.ConfSet) { fmt.Println("config", now.Text("value", "")) }
	listener, err := r.c.Conf().Subscribe(ctx, client.ConfSubscription{Group: r.name, CacheFile: os.Getenv("SCENARIO_CACHE"), OnChange: report})
	if err != nil {
		return err
	}
	report(nil, listener.Current())

	instance := client.InstanceSpec{Addresses: []string{"127.0.0.1"}, Port: 8080}
	registered, err := r.c.Naming().Register(ctx, client.Registration{Service: r.name, InstanceSpec: instance})
	if err != nil {
		return err
	}
	r.closers = append(r.closers, registered.Close)
	return nil
}

func (r *goRunner) handleRun(ctx context.Context, run *client.JobRun) error {
	fmt.Println("run", run.Job)
	if !strings.HasSuffix(run.Job, "-endless") {
		return nil
	}
	<-ctx.Done()
	fmt.Println("cancelled", run.Job)
	return ctx.Err()
}

func (r *goRunner) watch(ctx context.Context) error {
	after, err := strconv.ParseUint(os.Getenv("SCENARIO_REVISION"), 10, 64)
	if err != nil {
		return err
	}
	watch, err := r.c.KV().Watch(ctx, r.name+"/", client.AfterRevision(after))
	if err != nil {
		return err
	}
	defer watch.Close()

	for {
		events, err := watch.Next(ctx)
		if err != nil {
			return err
		}
		for _, e := range events {
			fmt.Println("key", string(e.KV.Key))
		}
	}
}

func (r *goRunner) execute(ctx context.Context, command string, args []string) (string, error) {
	switch command {
	case "invoice":
		return r.c.Numgen().Next(ctx, r.name)
	case "publish":
		_, err := r.c.MQ().Publish(ctx, r.name, client.NewMessageOf("", []byte(args[0])))
		return args[0], err
	case "put":
		_, err := r.c.KV().CompareAndSet(ctx, args[0], 0, []byte("value"))
		return args[0], err
	case "lookup":
		found, err := r.c.Naming().Resolve(ctx, r.name, client.InstanceFilter{})
		if err != nil {
			return "", err
		}
		return strconv.Itoa(len(found.Instances)), nil
	case "register":
		var err error
		instance := client.InstanceSpec{Addresses: []string{"127.0.0.1"}, Port: 8080}
		r.registered, err = r.c.Naming().Register(ctx, client.Registration{Service: args[0], InstanceSpec: instance})
		return args[0], err
	case "deregister":
		return args[0], r.registered.Close(ctx)
	case "lock":
		return args[0], r.lock(ctx, args[0], args[1])
	}
	return "", fmt.Errorf("unknown command %q", command)
}

func (r *goRunner) lock(ctx context.Context, name, seconds string) error {
	ttl, err := time.ParseDuration(seconds + "s")
	if err != nil {
		return err
	}
	session, err := r.c.Leases().Session(ctx, ttl)
	if err != nil {
		return err
	}
	lock, err := r.c.Locks().Acquire(ctx, session, name, r.name)
	if err != nil {
		return err
	}

	r.closers = append(r.closers, session.Close)
	r.loops.Go(func() {
		select {
		case <-lock.Done():
			fmt.Println("lost", name)
		case <-ctx.Done():
		}
	})
	return nil
}
