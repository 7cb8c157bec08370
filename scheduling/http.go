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

// request sends the request of a run: to its URL, or to one or all of several addresses.
func (n *executor) request(ctx context.Context, a *assignment, texts *rendered) table.Ending {
	target := a.spec.Target.HTTP
	addresses := target.Addresses
	if target.Service != "" {
		if n.outside.Resolve == nil {
			return table.Ending{Outcome: table.Failed, Reason: "discovery is disabled on this node (services.naming)"}
		}
		err := n.awaitCluster(ctx, func() (err error) {
			addresses, err = n.outside.Resolve(ctx, a.known.Area, target.Service)
			return err
		})
		if err != nil {
			return failure(err)
		}
		if len(addresses) == 0 {
			return table.Ending{Outcome: table.Failed, Reason: fmt.Sprintf("service %s has no healthy instance", target.Service)}
		}
	}

	switch {
	case len(addresses) == 0:
		return n.sendToOne(ctx, a, texts, []string{""})
	case a.spec.Routing.Mode == "all":
		return n.sendToAll(ctx, a, texts, addresses)
	}
	return n.sendToOne(ctx, a, texts, orderAddresses(a, texts.key, addresses))
}

// sendToOne tries addresses until one responds. It passes over one that may have received the request only
// if on_lost allows a repetition.
func (n *executor) sendToOne(ctx context.Context, a *assignment, texts *rendered, hosts []string) (last table.Ending) {
	for _, host := range hosts {
		end, reached := n.send(ctx, a, texts, host)
		if reached || last.Outcome != table.Lost {
			last = end
		}
		if ctx.Err() != nil || reached && (end.Outcome != table.Lost || a.failsWhenLost()) {
			break
		}
	}
	return last
}

// orderAddresses gives the addresses that may be tried, the chosen one first.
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
		key = cmp.Or(key, a.known.Area+"/"+a.known.Job)
		slices.SortFunc(order, func(x, y string) int { return cmp.Compare(hashText(key, y), hashText(key, x)) })
	case "round_robin":
		from = a.key.Run
	default:
		from = rand.Uint64()
	}

	at := int(from % uint64(len(order)))
	return append(order[at:], order[:at]...)
}

// A run for all addresses has up to maxBroadcast requests under way, and fewer if their texts exceed
// maxBroadcastBytes together.
const (
	maxBroadcast      = 256
	maxBroadcastBytes = 4 << 20
)

// sendToAll sends the request to all addresses in parallel and gathers the responses.
func (n *executor) sendToAll(ctx context.Context, a *assignment, texts *rendered, hosts []string) table.Ending {
	// The requests share the body. Each has its own headers.
	size := itemCost + len(texts.url)
	for name, value := range texts.headers {
		size += itemCost + len(name) + len(value)
	}

	ends := make([]table.Ending, len(hosts))
	var sending errgroup.Group
	sending.SetLimit(max(min(maxBroadcast, maxBroadcastBytes/size), 1))
	for i, host := range hosts {
		sending.Go(func() error {
			// Only the address whose response was lost gets the request again.
			end, _ := n.send(ctx, a, texts, host)
			for losses := uint64(1); end.Outcome == table.Lost && !a.failsWhenLost() && losses < table.MaxLost && ctx.Err() == nil; losses++ {
				n.pauseAfterLoss(ctx, losses)
				end, _ = n.send(ctx, a, texts, host)
			}
			ends[i] = table.Ending{Outcome: end.Outcome, Status: end.Status, Reason: tail(end.Reason)}
			return nil
		})
	}
	_ = sending.Wait() // failures are in ends

	all := table.Ending{Outcome: table.Succeeded}
	var bad []string
	for i, end := range ends {
		all.Status = end.Status
		if end.Outcome != table.Succeeded {
			bad = append(bad, hosts[i]+": "+end.Reason)
		}
	}
	if len(bad) > 0 {
		all.Outcome, all.Reason = table.Failed, tail(fmt.Sprintf("%d of %d: %s", len(bad), len(hosts), strings.Join(bad, "; ")))
	}
	if a.failsWhenLost() && slices.ContainsFunc(ends, func(e table.Ending) bool { return e.Outcome == table.Lost }) {
		all.Outcome = table.Lost
	}
	return all
}

// send sends one request; host replaces that of the URL. The outcome is Lost if the target may have received
// the request and did not respond. reached is false if it is certain that nobody received it.
func (n *executor) send(ctx context.Context, a *assignment, texts *rendered, host string) (end table.Ending, reached bool) {
	sending, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	r, err := n.newRequest(sending, a, texts, host)
	if err != nil {
		return failure(err), false
	}

	x := exchange{transport: n.transport, names: spellings(texts.headers), redirects: a.spec.Target.HTTP.Redirects}
	if a.failsWhenLost() {
		x.transport = n.singleUse // a target that closes an idle connection would look like a lost response
	}
	secrets := redactorOf(a.spec, texts)
	response, err := x.do(r, cancel)
	if err == nil {
		defer response.Body.Close()
		return n.readResponse(ctx, a, response, secrets), true
	}

	end = table.Ending{Outcome: table.Failed, Reason: tail(secrets.Text(outgoing.RedactError(err).Error()))}
	if x.sent.Load() && !x.responded.Load() {
		end.Outcome, end.Reason = table.Lost, tail("the request was sent, but no response arrived: "+end.Reason)
	}
	return end, x.sent.Load() || x.redirected
}
