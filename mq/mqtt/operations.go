package mqtt

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"nekoq/internal/statetable"
	"nekoq/mq/api"
	"nekoq/mq/internal/mqtttopic"
	"nekoq/mq/internal/table/mqtttable"
	"nekoq/mq/mqtt/internal/packet"
	"nekoq/services/auth"
	"nekoq/services/console"
	"nekoq/services/errs"
	"nekoq/services/memory"
	"nekoq/services/operation"
	"nekoq/services/record"
	"nekoq/services/replica"
	"nekoq/services/state"
)

// Operations returns the operations with which operators see and change the state of MQTT.
func (s *Service) Operations() []*operation.Operation {
	onClient := func(what mqtttable.Removal) func(context.Context, *api.MQTTClientRequest) (*api.MQTTRemoved, error) {
		return func(ctx context.Context, req *api.MQTTClientRequest) (*api.MQTTRemoved, error) {
			return s.remove(ctx, mqtttable.Remove{What: what, ClientID: req.ClientID})
		}
	}
	return []*operation.Operation{
		api.GetMQTT.Do(s.get), api.SkipMQTTImport.Do(s.skipImport),
		api.ListMQTTSessions.Do(s.listSessions),
		api.DisconnectMQTTClient.Do(onClient(mqtttable.RemoveConnection)), api.DeleteMQTTSession.Do(onClient(mqtttable.RemoveSession)),
		api.ListMQTTSubscriptions.Do(s.listSubscriptions), api.DeleteMQTTSubscription.Do(s.deleteSubscription),
		api.ListMQTTRetained.Do(s.listRetained), api.DeleteMQTTRetained.Do(s.deleteRetained),
	}
}

// overview is the totals and the state of the import.
type overview struct {
	totals   mqtttable.Totals
	retained mqtttable.RetainedUsage
	progress mqtttable.Progress
}

func (s *Service) overview(ctx context.Context, c replica.Consistency) (o overview, err error) {
	err = s.read(ctx, c, func(view *state.View) (err error) {
		if o.totals, err = mqtttable.ReadTotals(view); err != nil {
			return err
		}
		if o.retained, err = mqtttable.ReadRetainedUsage(view); err != nil {
			return err
		}
		o.progress, err = mqtttable.ReadProgress(view)
		return err
	})
	return o, err
}

func (s *Service) get(ctx context.Context, _ *api.MQTTRequest) (*api.MQTT, error) {
	o, err := s.overview(ctx, replica.Linearizable)
	t := o.totals
	out := api.MQTT{
		Import: *describeImport(&o.progress), Sessions: t.Sessions, Connected: t.Connected, Subscriptions: t.Subscriptions, Retained: t.Retained,
		RetainedBytes: o.retained.Bytes, MaxRetainedBytes: uint64(s.cfg.TotalRetainedBytes),
		Backlog: api.MQTTBacklog{Messages: t.Messages, Bytes: t.Bytes, Dropped: t.Dropped},
	}
	if l := s.listener.Load(); l != nil {
		out.Address = l.Addr().String()
	}
	return &out, err
}

func describeImport(p *mqtttable.Progress) *api.MQTTImport {
	return &api.MQTTImport{Done: p.Open, Problem: p.Problem, Skipped: p.Skipped}
}

func (s *Service) skipImport(ctx context.Context, req *api.SkipMQTTImportRequest) (*api.MQTTImport, error) {
	if !slices.Contains(api.MQTTStreams, req.Stream) {
		return nil, errs.Invalid("stream", req.Stream, "one of "+strings.Join(api.MQTTStreams, ", "))
	}
	progress, _, err := replica.SubmitFor[mqtttable.Progress](ctx, s.deps.Replica, mqtttable.KindSkip, &mqtttable.Skip{Stream: req.Stream})
	return describeImport(&progress), err
}

// contains reports whether one of the texts contains search, in any case.
func contains(search string, texts ...string) bool {
	search = strings.ToLower(search)
	return search == "" || slices.ContainsFunc(texts, func(text string) bool { return strings.Contains(strings.ToLower(text), search) })
}

// timeOf returns the zero time for 0.
func timeOf(ms uint64) time.Time {
	if ms == 0 {
		return time.Time{}
	}
	return time.UnixMilli(int64(ms)).UTC()
}

func describeBacklog(b *mqtttable.Backlog) api.MQTTBacklog {
	return api.MQTTBacklog{Messages: b.Messages, Bytes: b.Bytes, Dropped: b.Dropped}
}

func (s *Service) listSessions(ctx context.Context, req *api.ListMQTTSessionsRequest) (*api.MQTTSessionList, error) {
	if !slices.Contains([]string{"", "connected", "offline", "dropping"}, req.State) {
		return nil, errs.Invalid("state", req.State, "connected, offline or dropping")
	}
	start := req.Cursor()
	end := []byte(nil)
	if req.ClientID != "" {
		start = []byte(req.ClientID)
		end = []byte(req.ClientID + "\x00")
	}

	list := &api.MQTTSessionList{Sessions: []api.MQTTSession{}}
	return list, s.read(ctx, replica.Linearizable, func(view *state.View) (err error) {
		scanErr := statetable.Scan(view, mqtttable.Sessions, start, end, func(id []byte, row mqtttable.Session) bool {
			if row.Backlog == 0 || !contains(req.Search, string(id), row.Owner, row.Address) {
				return true
			}

			var session api.MQTTSession
			session, err = s.describeSession(view, string(id), &row)
			switch {
			case req.State == "connected" && !session.Connected, req.State == "offline" && session.Connected:
			case req.State == "dropping" && session.Backlog.Dropped == 0:
			case operation.IsPageFull(&req.Page, list.Sessions):
				list.GoOnAt(bytes.Clone(id))
				return false
			default:
				list.Sessions = append(list.Sessions, session)
			}
			return err == nil
		})
		return cmp.Or(scanErr, err)
	})
}

func (s *Service) describeSession(view *state.View, id string, row *mqtttable.Session) (api.MQTTSession, error) {
	backlog, err := mqtttable.ReadBacklog(view, row.Backlog)
	session := api.MQTTSession{
		ClientID: id, Owner: row.Owner, Connected: row.IsConnected(), Protocol: "3.1.1", Node: row.Node, Address: row.Address, Since: timeOf(row.Since),
		Persistent: row.Expiry > 0, Expires: timeOf(row.EndsAt), Subscriptions: backlog.Subscriptions, Backlog: describeBacklog(&backlog),
	}
	if at := row.AbandonedAt(view, s.cfg.sessionLifetime(), s.now(view)); at != mqtttable.Never {
		session.Expires = timeOf(at)
	}
	if packet.Version(row.Version) == packet.V5 {
		session.Protocol = "5"
	}

	will, willErr := statetable.Get[mqtttable.Will](view, mqtttable.Wills, mqtttable.WillKey(id, row.Will))
	if will == nil {
		return session, cmp.Or(err, willErr)
	}
	m, willErr := decodeMessage(&will.Publication)
	session.WillTopic = m.Topic
	return session, cmp.Or(err, willErr)
}

func (s *Service) listSubscriptions(ctx context.Context, req *api.ListMQTTSubscriptionsRequest) (*api.MQTTSubscriptionList, error) {
	list := &api.MQTTSubscriptionList{Subscriptions: []api.MQTTSubscription{}}
	return list, s.read(ctx, replica.Linearizable, func(view *state.View) error {
		session, _, err := statetable.Read[mqtttable.Session](view, mqtttable.Sessions, []byte(cmp.Or(req.ClientID, "\x00")))
		if err != nil || (req.ClientID != "" && session.Backlog == 0) {
			return err
		}

		scanErr := mqtttable.ScanSubscriptions(view, session.Backlog, req.Cursor(), func(key []byte, backlog uint64, filter string, row mqtttable.Subscription) bool {
			var subscription api.MQTTSubscription
			subscription, err = describeSubscription(view, backlog, filter, row)
			switch {
			case !contains(req.Search, filter, subscription.ClientID):
			case operation.IsPageFull(&req.Page, list.Subscriptions):
				list.GoOnAt(bytes.Clone(key))
				return false
			default:
				list.Subscriptions = append(list.Subscriptions, subscription)
			}
			return err == nil
		})
		return cmp.Or(scanErr, err)
	})
}

func describeSubscription(view *state.View, backlog uint64, filter string, row mqtttable.Subscription) (api.MQTTSubscription, error) {
	b, err := mqtttable.ReadBacklog(view, backlog)
	out := api.MQTTSubscription{ClientID: b.Name, Filter: filter, QoS: int(row.QoS), NoLocal: row.NoLocal, RetainAsPublished: row.RetainAsPublished, ID: row.ID}
	if err == nil && row.Group != 0 {
		b, err = mqtttable.ReadBacklog(view, row.Group)
		out.Shared = new(describeBacklog(&b))
	}
	return out, err
}

func (s *Service) listRetained(ctx context.Context, req *api.ListMQTTRetainedRequest) (*api.MQTTRetainedList, error) {
	if req.Filter != "" && !mqtttopic.IsFilter(req.Filter) {
		return nil, errs.Invalid("filter", req.Filter, "an MQTT topic filter, in which + is a whole level and # the last one")
	}
	mayRead := func(topic string) bool {
		return !s.isEnforced() || auth.May(auth.Unconfirmed(ctx), s.deps.Auth, []auth.Demand{s.onName(auth.Read, topic)})
	}

	list := &api.MQTTRetainedList{Messages: []api.MQTTRetained{}}
	list.Filtered = !auth.May(auth.Unconfirmed(ctx), s.deps.Auth, s.toReadAll(cmp.Or(req.Filter, "#")))
	return list, s.read(ctx, replica.Linearizable, func(view *state.View) (err error) {
		scan := mqtttable.RetainedScan{Filter: req.Filter, From: string(req.Cursor())}
		_, scanErr := scan.Next(view, math.MaxInt, s.now(view), func(topic string, row *mqtttable.RetainedMessage) bool {
			switch {
			case !contains(req.Search, topic) || !mayRead(topic):
				return true
			case operation.IsPageFull(&req.Page, list.Messages):
				list.GoOnAt([]byte(topic))
				return false
			}

			var m mqtttable.Message
			if err = memory.Reserve(ctx, int(row.Size)); err == nil {
				m, err = row.Read(view)
			}
			list.Messages = append(list.Messages, api.MQTTRetained{
				Topic: topic, QoS: int(row.QoS), Published: timeOf(row.Time), Expires: timeOf(row.Expires),
				Headers: headersOf(m.Properties), Content: api.ContentOf(bytes.Clone(m.Payload)),
			})
			return err == nil
		})
		return cmp.Or(scanErr, err)
	})
}

func (s *Service) deleteSubscription(ctx context.Context, req *api.DeleteMQTTSubscriptionRequest) (*api.MQTTRemoved, error) {
	return s.remove(ctx, mqtttable.Remove{What: mqtttable.RemoveSubscription, ClientID: req.ClientID, Name: req.Filter})
}

func (s *Service) remove(ctx context.Context, p mqtttable.Remove) (*api.MQTTRemoved, error) {
	if p.ClientID == "" && p.What != mqtttable.RemoveRetained {
		return nil, errs.Invalid("client_id", p.ClientID, "the client ID of a session")
	}
	result, err := replica.Submit(ctx, s.deps.Replica, mqtttable.KindRemove, record.Encode(&p))
	return &api.MQTTRemoved{Revision: result.Revision}, err
}

// droppingNoticeFor is how long a dropped message needs attention.
const droppingNoticeFor = time.Hour

// Rules returns the console's checks for MQTT.
func (s *Service) Rules() []console.Rule {
	rules := []console.Rule{{Code: "mqtt_backlog_full", Judge: s.droppingNotices}, {Code: "mqtt_import_failed", Judge: s.importNotices}}
	return append(rules, s.limitRules()...)
}

func (s *Service) droppingNotices(ctx context.Context) []console.Notice {
	o, err := s.overview(ctx, replica.Stale)
	t := o.totals
	if err != nil || s.deps.Clock.Now().Sub(timeOf(t.DroppedAt)).Abs() > droppingNoticeFor {
		return nil
	}
	return []console.Notice{{
		Code: "mqtt_backlog_full", Severity: console.Warn, Subject: "MQTT", Link: "/portal/messages/mqtt?state=dropping",
		Text:   fmt.Sprintf("Full MQTT backlogs have dropped %d messages, the latest for %.100q", t.Dropped, t.DroppedFrom),
		Remedy: "Reconnect the subscribers, delete their sessions, or raise the backlog limits in mq.mqtt",
	}}
}

func (s *Service) importNotices(ctx context.Context) []console.Notice {
	o, err := s.overview(ctx, replica.Stale)
	if err != nil || o.progress.Problem == "" {
		return nil
	}
	return []console.Notice{{
		Code: "mqtt_import_failed", Severity: console.Bad, Subject: "MQTT", Link: "/portal/messages/mqtt",
		Text:   "MQTT clients cannot connect, because their sessions and retained messages are not imported yet: " + o.progress.Problem,
		Remedy: "Start the nodes that have the stream, or skip it",
	}}
}
