package server

import (
	"context"
	"strings"

	"nekoq/server/system"
	"nekoq/services/console"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/peer/api"
)

// ownFinders gives to the search what belongs to no service: members, settings and documents.
func (a *App) ownFinders(c system.Cluster) []console.Finder {
	return []console.Finder{
		{Kind: "members", Find: func(_ context.Context, q *console.Query) error {
			for _, m := range c.Members() {
				if rank := max(q.Match(m.ID), min(q.Match(m.Address), console.Word)); rank != console.None && q.Go([]byte(m.ID)) {
					q.Found(console.Found{
						Name: m.ID, Where: m.Address, Rank: rank, Link: console.Link("cluster", m.ID),
						Needs: api.GetCluster.Needs(&operation.Empty{}),
					})
				}
			}
			return nil
		}},
		{Kind: "settings", Find: func(_ context.Context, q *console.Query) error {
			for _, set := range a.listSettings() {
				if rank := max(q.Match(set.Key), min(q.Match(set.Text), console.InContents)); rank != console.None && q.Go([]byte(set.Key)) {
					q.Found(console.Found{
						Name: set.Key, Snippet: set.Text, Rank: rank, Link: console.Link("cluster", a.cfg.Node.ID+"/settings") + "?filter=" + set.Key,
						Needs: api.GetSettings.Needs(&api.NodeRequest{}),
					})
				}
			}
			return nil
		}},
		{Kind: "documents", Find: a.findDocuments},
	}
}

// findDocuments looks through what the page /docs explains: operations and error codes.
func (a *App) findDocuments(_ context.Context, q *console.Query) error {
	found := func(name, text, anchor string) {
		rank := min(q.Match(name), console.Word)
		snippet, ok := q.MatchContent([]byte(name + ": " + text))
		if ok && q.Go([]byte(name)) {
			q.Found(console.Found{Name: name, Snippet: snippet, Rank: max(rank, console.InContents), Link: "/docs#" + anchor})
		}
	}
	for _, o := range a.Operations() {
		if len(o.Routes) > 0 {
			found(o.Summary, o.Routes[0].String()+" "+o.Text, strings.NewReplacer(".", "-", "_", "-").Replace(o.Name))
		}
	}
	for _, e := range errs.Table {
		found(string(e.Code), e.Doc, "code-"+string(e.Code))
	}
	return nil
}
