package mq

import (
	"context"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"nekoq/internal/sleep"
	"nekoq/internal/wake"
	"nekoq/mq/api"
	"nekoq/mq/internal/streams"
	"nekoq/mq/internal/table/topology"
	"nekoq/mq/webhook"
	"nekoq/services/clock"
	"nekoq/services/errs"
	"nekoq/services/notify"
	"nekoq/services/operation"
	"nekoq/services/record"
	"nekoq/services/replica"
)

// sender sends the messages of one group to its webhook.
type sender struct {
	hooks    *webhooks
	key      groupKey
	hook     topology.Webhook
	term     context.Context // ends with the leadership
	ctx      context.Context // ends when no more requests may start
	stop     context.CancelFunc
	inFlight context.Context // ends when running requests must be aborted
	abort    context.CancelFunc
	done     chan struct{}
	endpoint webhook.Endpoint
	policy   *webhook.Policy
	slots    chan struct{} // semaphore that limits parallel requests

	statusMu     clock.Mutex
	storedStatus topology.WebhookStatus
}

// writeTimeout limits the commands that store an outcome or a status. They continue after their sender is stopped.
const writeTimeout = 10 * time.Second

// maxHoldAge is how much of a hold may have passed when a request starts. The request then times out before
// another leader can send the message, even if this one is cut off.
const maxHoldAge = writeTimeout / 2

// drainTimeout is how long the running requests of a changed or deleted webhook may still take.
const drainTimeout = 10 * time.Second

func newSender(term context.Context, hooks *webhooks, key groupKey, hook topology.Webhook) *sender {
	w := &sender{hooks: hooks, key: key, hook: hook, term: term, slots: make(chan struct{}, hook.Parallel), storedStatus: hook.Status, done: make(chan struct{})}
	w.ctx, w.stop = context.WithCancel(replica.AsNode(term, "webhook"))
	w.inFlight, w.abort = context.WithCancel(context.WithoutCancel(w.ctx))
	w.endpoint = webhook.Endpoint{
		Origin: hook.Origin, Structured: hook.Events, Now: hooks.clock.Now,
		Client: webhook.NewClient(hooks.outgoing, int(hook.Parallel), 0 /* timeout */), Timeout: record.Duration(hook.Timeout),
	}

	status := webhook.Status{Disabled: hook.Status.Disabled, Problem: hook.Status.Problem}
	if hook.Status.PausedUntil > 0 {
		status.PausedUntil = fromUnixMillis(hook.Status.PausedUntil)
	}
	w.policy = webhook.NewPolicy(int(hook.Parallel), status)
	return w
}

// drain stops the sender but allows running requests drainTimeout to finish, because an aborted request
// may cause a duplicate delivery.
func (w *sender) drain() {
	w.stop()
	time.AfterFunc(drainTimeout, w.abort)
}

// run sends messages until the sender is stopped or disabled. It starts after the sender that it
// replaces has finished, so that the two together stay within the limit of parallel requests.
func (w *sender) run(replaced *sender) {
	defer close(w.done)
	if replaced != nil {
		<-replaced.done
	}

	var requests sync.WaitGroup
	defer w.endpoint.Client.CloseIdleConnections()
	defer requests.Wait()

	for ready := false; !ready; {
		if w.awaitAllowance() == 0 {
			return
		}
		ready = w.prepare()
	}

	c := w.hooks.service.sessions.open(w.key, protocolWebhook, w.origin())
	defer w.hooks.service.sessions.remove(c)

	for {
		slots := w.acquireSlots()
		if slots == 0 {
			return
		}

		requested := time.Now()
		taken, err := w.hooks.service.take(w.ctx, c, maxTakeBytes, &api.TakeRequest{
			Queue: w.key.queue, Group: w.key.group, Max: slots, Wait: operation.Duration(30 * time.Second), Member: protocolWebhook,
			AckWait: w.ackWait(),
		})
		if err != nil {
			w.releaseSlots(slots)
			sleep.For(w.ctx, time.Second)
			continue
		}

		// A response may have asked for a pause while Take was waiting.
		for _, lane := range splitIntoLanes(taken.Messages) {
			if slots == 0 || !w.admit(&lane[0]) {
				w.returnMessages(lane)
				continue
			}
			slots--
			requests.Go(func() {
				defer w.releaseSlots(1)
				w.sendLane(lane, requested)
			})
		}
		w.releaseSlots(slots)
	}
}

// origin has only the host of the URL, because the rest may hold secrets.
func (w *sender) origin() origin {
	o := origin{protocol: protocolWebhook}
	if target, err := url.Parse(w.endpoint.URL); err == nil {
		o.address = target.Host
	}
	return o
}

// prepare decrypts the secrets and, if the webhook has an origin, runs the validation handshake. No
// message may be sent until it has succeeded.
func (w *sender) prepare() (ready bool) {
	var resp webhook.Response
	rate := int(w.hook.Rate)
	resp.Err = w.hooks.decryptSecrets(w.key, w.hook, &w.endpoint)
	if resp.Err == nil && w.hook.Origin != "" {
		rate, resp = w.endpoint.Validate(w.ctx, rate)
	}

	switch {
	case w.ctx.Err() != nil:
		return false
	case resp.Err != nil:
		w.policy.NotReady(time.Now(), &resp)
	default:
		w.policy.Ready(rate)
	}
	w.storeStatus()
	return resp.Err == nil
}

// awaitAllowance waits until the owner's permissions and the policy allow requests, and returns how many
// may start. It returns 0 if the sender is stopped or disabled.
func (w *sender) awaitAllowance() int {
	for !w.policy.Status().Disabled && w.awaitOwner() {
		wait, requests := w.policy.Next(time.Now())
		if wait == 0 {
			return requests
		}
		sleep.For(w.ctx, wait)
	}
	return 0
}

// awaitOwner blocks while the webhook's owner lacks permission, which leaves the messages in the queue.
// It returns false if the sender is stopped.
func (w *sender) awaitOwner() bool {
	for w.ctx.Err() == nil {
		changed := w.hooks.owners.Changed()
		if w.hooks.checkOwner(w.key.queue, &w.hook) == nil {
			return true
		}
		wake.Wait(w.ctx, changed)
	}
	return false
}

// acquireSlots waits for one request slot and for awaitAllowance, and then takes further free slots up to
// the allowance. It returns the number of slots acquired, or 0 if the sender is stopped or disabled.
func (w *sender) acquireSlots() (slots int) {
	select {
	case w.slots <- struct{}{}:
	case <-w.ctx.Done():
		return 0
	}

	allowed := w.awaitAllowance()
	for slots = 1; slots < allowed; slots++ {
		select {
		case w.slots <- struct{}{}:
		default:
			return slots
		}
	}
	return allowed
}

func (w *sender) releaseSlots(slots int) {
	for range slots {
		<-w.slots
	}
}

// admit reports whether a request for a message may start now.
func (w *sender) admit(m *api.Message) bool {
	if w.ctx.Err() != nil || w.hooks.topology().IsPaused(w.key.queue, w.key.group) {
		return false
	}
	return w.hooks.checkOwner(w.key.queue, &w.hook) == nil && w.policy.Admit(time.Now(), m)
}

// splitIntoLanes groups messages by ordering key; a message without a key gets its own lane. Lanes may be
// sent in parallel.
func splitIntoLanes(messages []api.Message) (lanes [][]api.Message) {
	for _, m := range messages {
		i := slices.IndexFunc(lanes, func(lane []api.Message) bool { return m.Order != "" && lane[0].Order == m.Order })
		if i < 0 {
			lanes = append(lanes, []api.Message{m})
		} else {
			lanes[i] = append(lanes[i], m)
		}
	}
	return lanes
}

// sendLane sends the messages of a lane in order. The caller has already admitted the first. It stops at
// a message that is not acknowledged, and requeues the rest.
// Their holds began at some time after requested.
func (w *sender) sendLane(lane []api.Message, requested time.Time) {
	if time.Since(requested) > maxHoldAge && !w.extend(lane) {
		w.returnMessages(lane)
		return
	}

	for {
		acked := w.send(&lane[0])
		if lane = lane[1:]; len(lane) == 0 {
			return
		}
		if !acked || !w.extend(lane) || !w.admit(&lane[0]) {
			w.returnMessages(lane)
			return
		}
	}
}

// send sends one message and settles it.
func (w *sender) send(m *api.Message) (acked bool) {
	// Receivers of events deduplicate by ce-id, and the IDs of direct messages repeat after a restart, so add the time.
	if strings.HasPrefix(m.Receipt, streams.DirectReceiptPrefix) {
		m.ID = strconv.FormatInt(m.Published.UnixNano(), 10) + "-" + m.ID
	}

	response := w.endpoint.Post(w.inFlight, webhookID(w.key, m), m)
	verdict := webhook.Verdict{Action: api.Return}
	if response.Err == nil || w.inFlight.Err() == nil {
		verdict = w.policy.Judge(time.Now(), m, &response)
		w.storeStatus()
	}

	settle := api.SettleRequest{Queue: w.key.queue, Action: verdict.Action, Receipts: []string{m.Receipt}}
	if verdict.Action == api.Retry {
		queue, _ := w.hooks.topology().GetQueue(w.key.queue)
		settle.Delay = operation.Duration(max(verdict.MinDelay, record.Duration(queue.RetryDelay(m.Attempt))))
		settle.Reason = truncateReason("webhook: " + verdict.Reason)
	}
	return w.settle(&settle) && verdict.Action == api.Ack
}

// webhookID identifies a message in one consumer group, because two groups may send it to the same receiver. A redrive
// keeps the ID, unless it replaces the content.
func webhookID(from groupKey, m *api.Message) string {
	published := strconv.FormatInt(m.Published.UnixNano(), 10)
	return notify.WebhookID(m.Bytes(), "message", from.queue, from.group, m.Topic, m.ID, published)
}

func truncateReason(text string) string { return strings.ToValidUTF8(text[:min(len(text), 256)], "") }

// returnMessages requeues messages that were not sent.
func (w *sender) returnMessages(messages []api.Message) {
	w.settle(&api.SettleRequest{Queue: w.key.queue, Action: api.Return, Receipts: receiptsOf(messages)})
}

func receiptsOf(messages []api.Message) (receipts []string) {
	for i := range messages {
		receipts = append(receipts, messages[i].Receipt)
	}
	return receipts
}

// ackWait returns the acknowledgement timeout, which covers one request and storing its outcome. If this
// node fails, the next leader sends the message after that time.
func (w *sender) ackWait() operation.Duration {
	return operation.Duration(record.Duration(w.hook.Timeout) + writeTimeout)
}

// extend restarts the acknowledgement timeout of messages that may have waited, and reports whether
// the sender still holds all of them.
func (w *sender) extend(messages []api.Message) bool {
	ctx, cancel := context.WithTimeout(w.ctx, maxHoldAge)
	defer cancel()

	settled, err := w.hooks.service.Settle(ctx, &api.SettleRequest{
		Queue:    w.key.queue,
		Action:   api.Extend,
		Delay:    w.ackWait(),
		Receipts: receiptsOf(messages),
	})
	return err == nil && len(settled.Refused) == 0
}

func (w *sender) settle(req *api.SettleRequest) (stored bool) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(w.ctx), writeTimeout)
	defer cancel()

	// A change of leader leaves the outcome of a command unknown. A receipt is valid once, so a repetition does no harm.
	_, err := w.hooks.service.Settle(ctx, req)
	for mayRepeat(err) && w.hooks.service.stopCtx.Err() == nil && sleep.For(ctx, resubmitDelay) {
		_, err = w.hooks.service.Settle(ctx, req)
	}
	if err != nil {
		w.hooks.log.Warn("mq: failed to store the outcome of a webhook request; the message will be redelivered",
			"queue", w.key.queue, "outcome", req.Action, "error", err)
	}
	return err == nil
}

func mayRepeat(err error) bool {
	return err != nil && (errs.Has(err, errs.OutcomeUnknown) || errs.From(err).Retryable())
}

// storeStatus replicates the status if it has changed, for users and for the next leader.
func (w *sender) storeStatus() {
	w.statusMu.Lock()
	defer w.statusMu.Unlock()

	current := w.policy.Status()
	status := topology.WebhookStatus{
		Disabled:    current.Disabled,
		Problem:     truncateReason(current.Problem),
		PausedUntil: uint64(max(current.PausedUntil.UnixMilli(), 0)),
	}
	if status == w.storedStatus {
		return
	}
	if w.term.Err() != nil {
		return // the status belongs to the next leader's sender, which would never clear this one's problem
	}
	if status.Problem != "" && status.Problem != w.storedStatus.Problem {
		w.hooks.log.Warn("mq: a webhook is failing", "queue", w.key.queue, "group", w.key.group, "disabled", status.Disabled, "error", status.Problem)
	}

	ctx, cancel := context.WithTimeout(context.WithoutCancel(w.ctx), writeTimeout)
	defer cancel()
	command := topology.SetWebhookStatus{Queue: w.key.queue, Group: w.key.group, Revision: w.hook.Revision, Status: status}
	_, err := replica.Submit(ctx, w.hooks.replica, topology.KindSetWebhookStatus, record.Encode(&command))
	if err != nil {
		w.hooks.log.Warn("mq: failed to store the status of a webhook", "queue", w.key.queue, "group", w.key.group, "error", err)
		return
	}
	w.storedStatus = status
}
