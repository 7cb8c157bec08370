package owner

import (
	"context"
	"strings"

	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/peer/api"
)

// Authority looks up users and their permissions. services/access implements it.
type Authority interface {
	// OwnerOf returns the caller of ctx as an owner.
	OwnerOf(ctx context.Context) (Owner, error)
	// DenyOwner returns why an owner does not meet the demands, such as "was deleted", or "" if it does.
	DenyOwner(o Owner, demands []auth.Demand) string
	// DenyOwnerByRule is DenyOwner for deny rules alone.
	DenyOwnerByRule(o Owner, demands []auth.Demand) string
	// OwnersChanged returns a channel that is closed when the result of DenyOwner may have changed.
	OwnersChanged() <-chan struct{}
}

// Checker lets a service record and check owners. The zero value records none and allows everything.
type Checker struct{ Authority Authority }

// Caller returns the caller of ctx as the owner to store. The owner is zero while authentication is
// disabled.
func (c Checker) Caller(ctx context.Context) (Owner, error) {
	if c.Authority == nil {
		return Owner{}, nil
	}
	return c.Authority.OwnerOf(ctx)
}

type contextKey struct{}

// NewContext returns a context in which work that the node stores belongs to o. It is for work that
// creates more work, such as a job that dispatches a command.
func NewContext(ctx context.Context, o Owner) context.Context {
	return context.WithValue(ctx, contextKey{}, o)
}

// FromContext returns the owner set by NewContext, or the zero Owner.
func FromContext(ctx context.Context) Owner {
	o, _ := ctx.Value(contextKey{}).(Owner)
	return o
}

// Check returns a forbidden error unless the owner exists, is enabled and meets all demands now. It reads
// only this node's memory, which is at least as new as any view that was taken before the call.
func (c Checker) Check(o Owner, demands ...auth.Demand) error {
	if c.Authority == nil || o.IsZero() {
		return nil
	}
	return forbidden(o, c.Authority.DenyOwner(o, demands))
}

// CheckDenyRules is Check for permissions that were not yet required when the work of an inferred owner
// was stored. Only an explicit deny rule rejects them, so that an upgrade does not stop work that lacks a
// new allow rule.
func (c Checker) CheckDenyRules(o Owner, demands ...auth.Demand) error {
	if c.Authority == nil || o.IsZero() {
		return nil
	}
	return forbidden(o, c.Authority.DenyOwnerByRule(o, demands))
}

func forbidden(o Owner, reason string) error {
	if reason == "" {
		return nil
	}
	return errs.New(errs.Forbidden, "its owner %s %s; %s", o.User, reason, remedy)
}

// Changed returns a channel that is closed within half a second of the next change of users, roles or areas.
// Get it before Check, so that no change is missed.
func (c Checker) Changed() <-chan struct{} {
	if c.Authority == nil {
		return nil
	}
	return c.Authority.OwnersChanged()
}

const remedy = "apply it again as a user who has the permissions that it needs"

// Reason returns the text of an error of Check for a status field, and "" for nil.
func Reason(err error) string {
	if err == nil {
		return ""
	}
	return errs.From(err).Message
}

// Code is the code of every Notice, and of the console rules that return them.
const Code = "owner_not_permitted"

// Notice says that work needs attention because Check returned err. subject is its kind and name, such
// as "job shop/report", and link is its page in the portal.
func Notice(subject, link string, err error) api.Notice {
	return api.Notice{
		Code: Code, Severity: api.Warn, Subject: subject, Link: link,
		Text:   "The " + subject + " is blocked because " + strings.TrimSuffix(Reason(err), "; "+remedy),
		Remedy: "Restore the owner's access, or " + remedy,
	}
}
