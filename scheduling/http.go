package scheduling

import (
	"cmp"
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"nekoq/scheduling/api"
	"nekoq/scheduling/internal/table"
	"nekoq/services/errs"
	"nekoq/services/outgoing"
)

// newTransport keeps connections to targets. Each run has a timeout of its own.
func newTransport(guard *outgoing.Guard) *http.Transport {
	return guard.Transport(&http.Transport{
		MaxIdleConns: 4000, MaxIdleConnsPerHost: 1000, IdleConnTimeout: time.Minute, ForceAttemptHTTP2: true, TLSHandshakeTimeout: 10 * time.Second,
	})
}

// userAgent is how this server calls itself.
const userAgent = "NekoQ"

// request sends the request of a run: to its URL, or to one or all of several addresses.
func (n *node) request(ctx context.Context, a *assignment) table.Ending {
	target := a.spec.Target.HTTP
	address, err := a.render(a.texts.url)
	if err != nil {
		return table.Ending{Outcome: table.Failed, Reason: reasonOf(err)}
	}
	addresses := target.Addresses
	if target.Service != "" {
		if n.outside.Resolve == nil {
			return table.Ending{Outcome: table.Failed, Reason: "the service naming is off on this node (services.naming)"}
		}
		if addresses, err = n.outside.Resolve(ctx, a.known.Area, target.Service); err != nil {
			return table.Ending{Outcome: table.Failed, Reason: reasonOf(err)}
		}
		if len(addresses) == 0 {
			return table.Ending{Outcome: table.Failed, Reason: fmt.Sprintf("no instance of the service %s is healthy", target.Service)}
		}
	}
	if len(addresses) == 0 {
		return n.send(ctx, a, address, "")
	}
	if a.spec.Routing.Mode == "all" {
		return n.sendToAll(ctx, a, address, addresses)
	}

	order, err := n.orderAddresses(a, addresses)
	if err != nil {
		return table.Ending{Outcome: table.Failed, Reason: reasonOf(err)}
	}
	var end table.Ending
	for _, host := range order {
		end = n.send(ctx, a, address, host)
		if end.Status != 0 || ctx.Err() != nil { // it was reached
			break
		}
	}
	return end
}

// orderAddresses gives the addresses that may be tried, the chosen one first.
func (n *node) orderAddresses(a *assignment, addresses []string) ([]string, error) {
	order := slices.Clone(addresses)
	slices.Sort(order)

	from := uint64(0)
	switch a.spec.Routing.Mode {
	case "first":
		return addresses[:1], nil
	case "failover":
		return addresses, nil
	case "hash":
		key, err := a.render(a.texts.key)
		if err != nil {
			return nil, err
		}
		key = cmp.Or(key, a.known.Area+"/"+a.known.Job)
		slices.SortFunc(order, func(x, y string) int { return cmp.Compare(hashText(key, y), hashText(key, x)) })
	case "round_robin":
		from = a.key.Run
	default:
		from = rand.Uint64()
	}

	at := int(from % uint64(len(order)))
	return append(order[at:], order[:at]...), nil
}

// sendToAll sends the request to all addresses at the same time and gathers the answers.
func (n *node) sendToAll(ctx context.Context, a *assignment, address string, hosts []string) table.Ending {
	ends := make([]table.Ending, len(hosts))
	done := make(chan struct{}, len(hosts))
	for i, host := range hosts {
		go func() {
			ends[i] = n.send(ctx, a, address, host)
			done <- struct{}{}
		}()
	}
	for range hosts {
		<-done
	}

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
	return all
}

// send sends one request. host takes the place of that in the address.
func (n *node) send(ctx context.Context, a *assignment, address, host string) table.Ending {
	failed := func(err error) table.Ending { return table.Ending{Outcome: table.Failed, Reason: reasonOf(err)} }
	target := a.spec.Target.HTTP
	body, err := a.renderBody(a.texts.body)
	if err != nil {
		return failed(err)
	}
	method := cmp.Or(target.Method, http.MethodPost)
	if target.Body == "" && (method == http.MethodGet || method == http.MethodHead) {
		body = ""
	}
	r, err := http.NewRequestWithContext(ctx, method, address, strings.NewReader(body))
	if err != nil {
		return failed(err)
	}
	if host != "" {
		r.URL.Host, r.Host = host, host
	}
	if err := n.setHeaders(r, a, body); err != nil {
		return failed(err)
	}

	client := http.Client{Transport: n.transport, CheckRedirect: func(next *http.Request, before []*http.Request) error {
		if len(before) > target.Redirects {
			return http.ErrUseLastResponse
		}
		for name := range a.texts.headers {
			if secretNames.MatchString(name) && next.URL.Host != before[0].URL.Host {
				next.Header.Del(name) // it is for the first host alone
			}
		}
		return nil
	}}
	answer, err := client.Do(r)
	if err != nil {
		return failed(errs.New(errs.Unavailable, "%s", strings.TrimPrefix(err.Error(), method+" ")))
	}
	defer answer.Body.Close()
	return n.judgeAnswer(a, answer)
}

// judgeAnswer reads an answer and tells whether it is success.
func (n *node) judgeAnswer(a *assignment, answer *http.Response) table.Ending {
	target := a.spec.Target.HTTP
	most := n.cfg.Load().MaxAnswer
	body, err := io.ReadAll(io.LimitReader(answer.Body, most+1))
	cut := int64(len(body)) > most
	text := strings.ToValidUTF8(string(body[:min(int64(len(body)), most)]), "�")
	n.write(a.key, a.run.Attempt, answer.Status+"\n"+text)

	end := table.Ending{Outcome: table.Succeeded, Status: int64(answer.StatusCode), Output: text}
	switch {
	case err != nil:
		end.Outcome, end.Reason = table.Failed, reasonOf(errs.New(errs.Unavailable, "the answer breaks off: %s", err))
	case !isSuccess(answer.StatusCode, target.Success):
		end.Outcome, end.Reason = table.Failed, "the answer is "+answer.Status
		if answer.StatusCode/100 == 3 {
			end.Reason += " to " + answer.Header.Get("Location")
		}
	case target.Contains != "" && !strings.Contains(text, target.Contains):
		end.Outcome, end.Reason = table.Failed, fmt.Sprintf("the answer lacks %q", target.Contains)
		if cut {
			end.Reason += fmt.Sprintf(" in its first %d bytes (scheduling.max_answer_bytes)", most)
		}
	}
	return end
}

func isSuccess(status int, wanted []string) bool {
	if len(wanted) == 0 {
		return status/100 == 2
	}
	text := strconv.Itoa(status)
	return slices.ContainsFunc(wanted, func(w string) bool {
		for i := range text {
			if w[i] != 'x' && w[i] != text[i] {
				return false
			}
		}
		return true
	})
}

func (n *node) setHeaders(r *http.Request, a *assignment, body string) error {
	r.Header.Set("User-Agent", userAgent)
	if body != "" {
		r.Header.Set("Content-Type", "application/json")
	}
	for name, t := range a.texts.headers {
		value, err := a.render(t)
		if err != nil {
			return err
		}
		r.Header.Set(name, value)
	}
	r.Header.Set("Nekoq-Job", a.known.Area+"/"+a.known.Job)
	r.Header.Set("Nekoq-Run", a.known.Run)
	r.Header.Set("Nekoq-Token", strconv.FormatUint(a.run.Token, 10))
	r.Header.Set("Nekoq-Attempt", strconv.FormatUint(a.run.Attempt, 10))
	r.Header.Set("Nekoq-Due", a.known.Due.Format(time.RFC3339Nano))
	return sign(r, a.known.Run, a.spec.Target.HTTP.Secret, body, n.clock.Now())
}

// sign adds the headers of standardwebhooks.com. The signature holds id and time too, against
// replays.
func sign(r *http.Request, id, secret, body string, now time.Time) error {
	key, err := signingKey(secret)
	if err != nil || len(key) == 0 {
		return err
	}
	at := strconv.FormatInt(now.Unix(), 10)
	sum := hmac.New(sha256.New, key)
	sum.Write([]byte(id + "." + at + "." + body))
	r.Header.Set("Webhook-Id", id)
	r.Header.Set("Webhook-Timestamp", at)
	r.Header.Set("Webhook-Signature", "v1,"+base64.StdEncoding.EncodeToString(sum.Sum(nil)))
	return nil
}

// signingKey gives the bytes of a secret: of whsec_ and base64, or of any other text itself.
func signingKey(secret string) ([]byte, error) {
	encoded, is := strings.CutPrefix(secret, "whsec_")
	if !is {
		return []byte(secret), nil
	}
	key, err := base64.StdEncoding.DecodeString(encoded)
	if err != nil {
		return nil, errs.New(errs.InvalidArgument, "secret: what follows whsec_ is no base64").With(errs.Detail{Field: "secret"})
	}
	return key, nil
}

// postNotice sends a JSON body to a URL, for alarms.
func (s *Service) postNotice(ctx context.Context, a *api.Alarm, id string, body []byte) error {
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, a.URL, strings.NewReader(string(body)))
	if err != nil {
		return err
	}

	r.Header.Set("User-Agent", userAgent)
	r.Header.Set("Content-Type", "application/json")
	if err := sign(r, id, a.Secret, string(body), s.clock.Now()); err != nil {
		return err
	}

	client := http.Client{Transport: s.transport, CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
	answer, err := client.Do(r)
	if err != nil {
		return err
	}
	defer answer.Body.Close()

	_, _ = io.CopyN(io.Discard, answer.Body, 64<<10) // so that the connection can be used again
	if answer.StatusCode/100 != 2 {
		return errors.New("the answer is " + answer.Status)
	}
	return nil
}
