package scheduling

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"

	"nekoq/scheduling/internal/table"
	"nekoq/services/outgoing"
)

// runHTTP executes a run with an HTTP target. It sends the request to the URL, or to one or all of several addresses.
func (ex *executor) runHTTP(ctx context.Context, a *assignment, texts *rendered) table.AttemptResult {
	target := a.spec.Target.HTTP
	addresses := target.Addresses
	if target.Service != "" {
		if ex.outside.Resolve == nil {
			return table.AttemptResult{Outcome: table.Failed, Reason: "discovery is disabled on this node (services.naming)"}
		}
		err := ex.retryRejected(ctx, func() (err error) {
			addresses, err = ex.outside.Resolve(ctx, a.vars.Area, target.Service)
			return err
		})
		if err != nil {
			return endingFromError(err)
		}
		if len(addresses) == 0 {
			return table.AttemptResult{Outcome: table.Failed, Reason: fmt.Sprintf("service %s has no healthy instance", target.Service)}
		}
	}

	switch {
	case len(addresses) == 0:
		return ex.sendToOne(ctx, a, texts, []string{""})
	case a.spec.Routing.Mode == "all":
		return ex.sendToAll(ctx, a, texts, addresses)
	}
	return ex.sendToOne(ctx, a, texts, orderAddresses(a, texts.key, addresses))
}

// sendToOne tries addresses until one responds. If an address may have received the request without
// responding, it continues only if on_lost allows a retry.
func (ex *executor) sendToOne(ctx context.Context, a *assignment, texts *rendered, hosts []string) (last table.AttemptResult) {
	for _, host := range hosts {
		end, reached := ex.send(ctx, a, texts, host)
		if reached || last.Outcome != table.Lost {
			last = end
		}
		if ctx.Err() != nil || (reached && (end.Outcome != table.Lost || a.failsWhenLost())) {
			break
		}
	}
	return last
}

// orderAddresses returns the addresses to try, in the order that the job's routing mode selects.
func orderAddresses(a *assignment, key string, addresses []string) []string {
	order := slices.Clone(addresses)
	slices.Sort(order)

	from := uint64(0)
	switch a.spec.Routing.Mode {
	case "first":
		return addresses[:1]
	case "failover":
		return addresses
	case "hash":
		key = cmp.Or(key, a.vars.Area+"/"+a.vars.Job)
		slices.SortFunc(order, func(x, y string) int { return cmp.Compare(hashText(key, y), hashText(key, x)) })
	case "round_robin":
		from = a.key.Run
	default:
		from = rand.Uint64()
	}

	at := int(from % uint64(len(order)))
	return append(order[at:], order[:at]...)
}

// A broadcast has up to maxBroadcast requests in flight, and fewer if their URLs and headers would exceed
// maxBroadcastBytes in total.
const (
	maxBroadcast      = 256
	maxBroadcastBytes = 4 << 20
)

// sendToAll sends the request to all addresses in parallel and gathers the responses.
func (ex *executor) sendToAll(ctx context.Context, a *assignment, texts *rendered, hosts []string) table.AttemptResult {
	// The requests share the body. Each has its own headers.
	size := itemCost + len(texts.url)
	for name, value := range texts.headers {
		size += itemCost + len(name) + len(value)
	}

	ends := make([]table.AttemptResult, len(hosts))
	var sending errgroup.Group
	sending.SetLimit(max(min(maxBroadcast, maxBroadcastBytes/size), 1))
	for i, host := range hosts {
		sending.Go(func() error {
			// Only the address whose response was lost gets the request again.
			end, _ := ex.send(ctx, a, texts, host)
			for losses := uint64(1); end.Outcome == table.Lost && !a.failsWhenLost() && losses < table.MaxLost && ctx.Err() == nil; losses++ {
				ex.backOffAfterLoss(ctx, losses)
				end, _ = ex.send(ctx, a, texts, host)
			}
			ends[i] = table.AttemptResult{Outcome: end.Outcome, Status: end.Status, Reason: fitReason(end.Reason)}
			return nil
		})
	}
	_ = sending.Wait() // failures are in ends

	all := table.AttemptResult{Outcome: table.Succeeded}
	var failures []string
	for i, end := range ends {
		all.Status = end.Status
		if end.Outcome != table.Succeeded {
			failures = append(failures, hosts[i]+": "+end.Reason)
		}
	}
	if len(failures) > 0 {
		all.Outcome, all.Reason = table.Failed, fitReason(fmt.Sprintf("%d of %d: %s", len(failures), len(hosts), strings.Join(failures, "; ")))
	}
	if a.failsWhenLost() && slices.ContainsFunc(ends, func(e table.AttemptResult) bool { return e.Outcome == table.Lost }) {
		all.Outcome = table.Lost
	}
	return all
}

// send sends one request. A non-empty host replaces the URL's host. The outcome is Lost if the target may
// have received the request and did not respond. reached is false if the request certainly reached no
// server.
func (ex *executor) send(ctx context.Context, a *assignment, texts *rendered, host string) (end table.AttemptResult, reached bool) {
	sending, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	r, err := ex.newRequest(sending, a, texts, host)
	if err != nil {
		return endingFromError(err), false
	}

	x := exchange{
		transport: ex.transport,
		names:     headerSpellings(texts.headers),
		redirects: a.spec.Target.HTTP.Redirects,
		secrets:   namedValuesOf(a.spec).secrets(),
	}
	if a.failsWhenLost() {
		x.transport = ex.singleUse // a target that closes an idle connection would look like a lost response
	}
	secrets := redactorOf(a.spec, texts)
	response, err := x.do(r, cancel)
	if err == nil {
		defer response.Body.Close()
		return ex.readResponse(ctx, a, response, secrets), true
	}

	end = table.AttemptResult{Outcome: table.Failed, Reason: fitReason(secrets.Text(outgoing.RedactError(err).Error()))}
	if x.sent.Load() && !x.responded.Load() {
		end.Outcome, end.Reason = table.Lost, fitReason("the request was sent, but no response arrived: "+end.Reason)
	}
	return end, x.sent.Load() || x.redirected
}
