package main

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"strings"
	"time"
)

// handledTask is an entry of the ledger. Its times are seconds on the machine's monotonic clock.
type handledTask struct{ Number, Sent, Handled float64 }

const handledTaskBytes = 3 * 8

// taskLedger is the file to which handlers append their tasks. Unlike a pipe, it wakes no reader that would
// compete with them. A client numbers its tasks from 0.
type taskLedger struct {
	path    string
	checked int // entries that take has returned
}

// await waits until the consumer has handled n tasks since the last take. It fails if there is no progress for 30 s.
func (l *taskLedger) await(ctx context.Context, consumer *program, n int) error {
	handled, progressed := 0, time.Now()
	for {
		info, err := os.Stat(l.path)
		if err != nil {
			return err
		}
		if now := int(info.Size())/handledTaskBytes - l.checked; now > handled {
			handled, progressed = now, time.Now()
		}
		if handled >= n {
			return nil
		}
		if time.Since(progressed) > 30*time.Second {
			return consumer.fail(fmt.Errorf("only %d of %d tasks were handled", handled, n))
		}

		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-consumer.exited:
			return consumer.fail(errors.New("the consumer has exited"))
		case <-time.After(5 * time.Millisecond):
		}
	}
}

// take returns the new entries. It fails unless they are the next n tasks, each of them once.
func (l *taskLedger) take(n int) ([]handledTask, error) {
	content, err := os.ReadFile(l.path)
	if err != nil {
		return nil, err
	}
	content = content[l.checked*handledTaskBytes:]
	if len(content) != n*handledTaskBytes {
		return nil, fmt.Errorf("%d tasks were enqueued, and %d handled", n, len(content)/handledTaskBytes)
	}
	tasks := make([]handledTask, n)
	if _, err := binary.Decode(content, binary.LittleEndian, tasks); err != nil {
		return nil, err
	}

	seen := make([]bool, n)
	for _, task := range tasks {
		i := int(task.Number) - l.checked
		if i < 0 || i >= n || seen[i] {
			return nil, fmt.Errorf("task %.0f was handled twice, or never enqueued", task.Number)
		}
		seen[i] = true
	}
	l.checked += n
	return tasks, nil
}

// clientFieldBytes is the usual size of the fields that a client adds to each task.
const clientFieldBytes = len(`,"number":12345,"sent":12345.123456789`)

// taskBody returns an order as JSON, with as many items as fit. With a client's fields, it has about size bytes.
func taskBody(size int) []byte {
	type item struct {
		SKU      string   `json:"sku"`
		Title    string   `json:"title"`
		Quantity int      `json:"quantity"`
		Price    float64  `json:"price"`
		InStock  bool     `json:"in_stock"`
		Tags     []string `json:"tags"`
	}
	order := struct {
		Order    string `json:"order"`
		Customer int    `json:"customer"`
		Email    string `json:"email"`
		Currency string `json:"currency"`
		Express  bool   `json:"express"`
		Items    []item `json:"items"`
		Note     string `json:"note"`
	}{"ord-2f9c41d7", 48213, "kari.nordmann@example.com", "EUR", true, []item{}, ""}

	random := rand.New(rand.NewPCG(1, 2))
	words := strings.Fields("oak steel linen blue small folding garden kitchen lamp chair shelf kettle basket mirror")
	word := func() string { return words[random.IntN(len(words))] }

	empty, _ := json.Marshal(order)
	room := size - clientFieldBytes - len(empty)
	for {
		next := item{
			fmt.Sprintf("SKU-%07d", random.IntN(1e7)), word() + " " + word() + " " + word(),
			1 + random.IntN(9), float64(random.IntN(50_000)) / 100, random.IntN(4) > 0,
			[]string{word(), word()},
		}
		encoded, _ := json.Marshal(next)
		if len(encoded) >= room {
			break
		}
		order.Items, room = append(order.Items, next), room-len(encoded)-len(",")
	}

	order.Note = strings.Repeat("Leave it at the door. ", 10)[:room]
	body, _ := json.Marshal(order)
	return body
}
