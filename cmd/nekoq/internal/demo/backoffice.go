package demo

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"go.opentelemetry.io/otel/trace"

	"nekoq/client"
)

const (
	jobQueue = "back-office"
	leaseTTL = 30 * time.Second
)

// backOffice reads alerts and large orders. Its elected leader runs the jobs.
type backOffice struct{ *service }

func startBackOffice(_ context.Context, s *service) error {
	if err := s.watchConfig(); err != nil {
		return err
	}

	s.consume("reviews", func(ctx context.Context, body []byte) error {
		s.logf(ctx, levelInfo, "Reviewed a large order: %.500s", body)
		return nil
	})
	s.consume("on-call", func(ctx context.Context, body []byte) error {
		s.logf(ctx, levelWarn, "Received an alert: %.500s", body)
		return nil
	})
	s.keepRunning("run jobs", backOffice{s}.lead)
	return nil
}

// lead waits until this instance is the leader, and runs jobs for as long as it is.
func (s backOffice) lead(ctx context.Context) error {
	leadership, err := s.client.Elections().Hold(ctx, s.name, s.instance, leaseTTL)
	if err != nil {
		return err
	}
	defer func() { _ = leadership.Release(context.WithoutCancel(ctx)) }()

	leading, cancel := context.WithCancel(ctx)
	defer cancel()
	s.tasks.Go(func() {
		select {
		case <-leadership.Done():
			cancel()
		case <-leading.Done():
		}
	})

	return s.client.Jobs().Work(leading, client.JobWorker{Queues: []string{jobQueue}, Name: s.instance, Slots: 3, Do: s.runJob})
}

func (s backOffice) runJob(ctx context.Context, run *client.JobRun) error {
	return s.span(ctx, trace.SpanKindConsumer, "run "+run.Job, func(ctx context.Context) error {
		switch run.Job {
		case "restock":
			return s.restock(ctx, run)
		case "export-stock":
			return s.exportStock(ctx, run)
		case "check-storefront":
			return s.checkStorefront(ctx, run)
		}
		return errors.New("the back office has no code for this job")
	})
}

func (s backOffice) restock(ctx context.Context, run *client.JobRun) error {
	if err := fillStock(ctx, s.client); err != nil {
		return err
	}

	fmt.Fprintf(run, "The stock of %v is back at %d.\n", products, fullStock)
	run.Result(fmt.Sprintf("%d products restocked", len(products)))
	return nil
}

// exportStock fails until a user corrects the settings.
func (s backOffice) exportStock(ctx context.Context, run *client.JobRun) error {
	stock, err := readStock(ctx, s.client)
	if err != nil {
		return err
	}

	format := s.settings.Load().ExportFormat
	fmt.Fprintf(run, "Exporting %d products as %s.\n", len(stock), format)
	switch format {
	case "json":
		return json.NewEncoder(run).Encode(stock)
	case "csv":
		for _, product := range products {
			fmt.Fprintf(run, "%s,%s\n", product, stock[product])
		}
		return nil
	}
	return fmt.Errorf("unknown export_format %q: set it to csv or json in the configuration item %s/%s", format, configGroup, settingsKey)
}

func (s backOffice) checkStorefront(ctx context.Context, run *client.JobRun) error {
	fmt.Fprintln(run, "Requesting the storefront's product list.")
	return s.call(ctx, "storefront", "GET /products", nil)
}
