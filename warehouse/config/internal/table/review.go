package table

import (
	"fmt"
	"reflect"
	"slices"
	"strings"

	"nekoq/internal/clusterversion"
	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/state"
	"nekoq/warehouse/config/api"
)

// review follows every op. It compares the rows before and after it, so that no verb can go round it.
func (w *writer) review(o *Op, before, after *Row) error {
	if w.tx.ClusterVersion() < clusterversion.ConfigReview {
		return nil
	}
	group, err := getGroup(w.tx, o.Group)
	if err != nil {
		return err
	}

	check := reviewCheck{group: o.UsedBy, publisher: w.stamp.Actor, before: before, after: after}
	if group.RequiresReview() {
		check.group = o.Group
	}
	if check.group != "" && !w.withoutActor {
		if err := check.run(w.tx, o); err != nil {
			return err
		}
		if o.Content != nil && after.Draft != nil && slices.Contains(outgoing(before, after), after.Draft.Content) {
			w.dropDraft(after) // the publisher has sent its content instead of naming it
		}
	}

	isNewRelease := after.Release != before.Release
	if isNewRelease && before.Release != nil && before.Release.Imported {
		after.ServedImport = before.Release.Number
	}
	if isNewRelease {
		after.ReviewedFrom = reviewedFrom(before, check.group != "")
	}
	if isNewRelease || after.Draft != nil {
		after.Deletion = nil
	}
	keepAuthors(o, w.stamp.Actor, before, after)
	forgetLook(o, w.stamp.Actor, before, after)
	return nil
}

// reviewedFrom returns Row.ReviewedFrom after the release of a row has been replaced.
func reviewedFrom(before *Row, isUnderReview bool) uint64 {
	switch {
	case !isUnderReview:
		return 0
	case before.ReviewedFrom != 0:
		return before.ReviewedFrom
	case before.Release != nil:
		return before.Release.Number
	}
	return before.LastRelease + 1
}

// outgoing returns the contents that an op has given to further clients, now or at a scheduled time.
func outgoing(before, after *Row) (contents []api.Content) {
	if after.Release != nil && after.Release != before.Release {
		contents = append(contents, after.Release.Content)
	}
	if after.Scheduled != nil && after.Scheduled != before.Scheduled {
		contents = append(contents, after.Scheduled.Content)
	}
	for i := range after.Gray {
		g := &after.Gray[i]
		if !slices.ContainsFunc(before.Gray, func(old api.Gray) bool { return reflect.DeepEqual(&old, g) }) {
			contents = append(contents, g.Content)
		}
	}
	return contents
}

// reviewCheck decides on one op for an item that needs review.
type reviewCheck struct {
	group         string // that requires the review
	publisher     string // as an actor
	before, after *Row
}

func (c *reviewCheck) run(r state.Reader, o *Op) error {
	switch {
	case o.Verb == DoRollback:
		return c.checkRollback(r, o.Number)
	case c.after.Deleted:
		return c.checkDeletion()
	}

	for _, content := range outgoing(c.before, c.after) {
		author, isPrepared := c.before.AuthorOf(content)
		if !isPrepared {
			return c.reject("new content cannot be published directly; save it as a draft (nekoq config draft, or an import or clone " +
				"with --draft), and have another user publish that")
		}
		if err := c.checkUsers(author); err != nil {
			return err
		}
	}
	return nil
}

// checkRollback accepts a release that clients have received.
func (c *reviewCheck) checkRollback(r state.Reader, number uint64) error {
	target, _, err := GetRelease(r, c.before.ID, number)
	if err != nil {
		return err
	}

	wasServed := !target.Imported || number == c.before.ServedImport
	if wasServed || c.after.Release == c.before.Release {
		return nil
	}
	return c.reject(fmt.Sprintf("release %d is imported history, which no client has received here; "+
		"save its content as a draft, and have another user publish that", number))
}

// checkDeletion accepts the deletion of an item that no client receives, and one that another user has drafted.
func (c *reviewCheck) checkDeletion() error {
	if c.before.Release == nil && len(c.before.Gray) == 0 {
		return nil
	}
	if c.before.Deletion == nil {
		return c.reject("it cannot be deleted directly; draft the deletion (nekoq config delete --draft), and have another user delete it")
	}
	return c.checkUsers(c.before.Deletion.Actor)
}

// checkUsers rejects a change unless its author and its publisher are known to be two users.
func (c *reviewCheck) checkUsers(author string) error {
	switch {
	case AreTwoUsers(author, c.publisher):
		return nil
	case !isUser(c.publisher):
		return c.reject("without authentication there is no second user; enable authentication (nekoq auth enable) and log in, " +
			"or switch review off (nekoq config group put " + c.group + " --review=false)")
	case !isUser(author):
		return c.reject("the change was written without authentication, so its author is not known; " +
			"draft it again, and have another user publish it")
	}
	return c.reject(api.UserOf(author) + " is the last author of the change, so another user must publish it")
}

func (c *reviewCheck) reject(reason string) error {
	return ErrNeedsReview(c.after.Address, c.group, reason)
}

// AreTwoUsers reports whether two actors are different users. The listeners and credentials do not matter.
func AreTwoUsers(a, b string) bool {
	return isUser(a) && isUser(b) && api.UserOf(a) != api.UserOf(b)
}

// isUser reports whether an actor has logged in.
func isUser(actor string) bool {
	user := api.UserOf(actor)
	return user != "" && user != auth.Anonymous && !strings.HasPrefix(actor, "internal:")
}

// ErrNeedsReview rejects a change of an item that a group with review has or uses.
func ErrNeedsReview(a api.Address, group, reason string) error {
	relation := "is in"
	if a.Group != group {
		relation = "is used by"
	}
	return errs.New(errs.FailedPrecond, "review: item %s %s group %s, which requires review: %s", a.Path(), relation, group, reason).
		With(errs.Detail{Field: api.ReviewField, Value: group})
}

// ErrUnreviewable rejects a change that has no draft, although it would alter what the clients of a group with review receive.
func ErrUnreviewable(group, change string) error {
	return errs.New(errs.FailedPrecond,
		"review: group %[1]s requires review, and %[2]s could change what its clients receive without one; "+
			"an administrator can switch review off for this change (nekoq config group put %[1]s --review=false), which is audited",
		group, change).
		With(errs.Detail{Field: api.ReviewField, Value: group})
}
