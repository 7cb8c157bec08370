package manifest

import (
	"cmp"
	"fmt"
	"slices"

	"nekoq/internal/vhost"
	"nekoq/manifest/api"
	mqservice "nekoq/mq"
	mq "nekoq/mq/api"
	numgenservice "nekoq/numgen"
	numgen "nekoq/numgen/api"
	pipelines "nekoq/pipelines/api"
	"nekoq/scheduling"
	jobs "nekoq/scheduling/api"
	"nekoq/services/access/accesstable"
	"nekoq/services/auth"
	config "nekoq/warehouse/config/api"
)

// This file has the lossFuncs of all kinds.

func lossOfRole(_ *assessment, e *entry) ([]string, error) {
	if e.old.lacks == "" {
		return nil, nil
	}
	return []string{"it has " + e.old.lacks}, nil
}

func lossOfUser(a *assessment, e *entry) ([]string, error) {
	return slices.Concat(lostPassword(e), a.lossOfIdentity(e.name)), nil
}

func lossOfUserChange(_ *assessment, e *entry) ([]string, error) { return lostPassword(e), nil }

func lostPassword(e *entry) []string {
	hasPassword := func(o *object) bool { return o != nil && len(o.salt) > 0 }
	if !hasPassword(e.old) || hasPassword(e.now) || e.secretsFromFile {
		return nil
	}
	return []string{"it has a password that may be in no manifest"}
}

func lossOfAccount(a *assessment, e *entry) ([]string, error) {
	return a.lossOfIdentity(accesstable.ServicePrefix + e.name), nil
}

// lossOfIdentity returns what ends with a user or a service account. A new one of the same name has none of it.
func (a *assessment) lossOfIdentity(user string) (lost []string) {
	if user == auth.FromContext(a.ctx).Name {
		lost = []string{"it is your own user"}
	}

	accounts := directoryOf(a.Before)
	if a.tokens == nil {
		a.tokens = countTokens(accounts, a.Now)
	}
	keys := slices.DeleteFunc(accounts.AccountKeys(user), func(k *accesstable.AccountKey) bool { return hasExpired(k.Expires, a.Now) })

	return slices.Concat(lost,
		amount("it has keys", len(keys)),
		amount("it has API tokens", a.tokens[user]),
		amount("it owns jobs, webhooks, pipelines, apps or alert rules, which stop", a.owned[user]))
}

func lossOfGenerator(a *assessment, e *entry) ([]string, error) {
	if e.old.item.(*numgen.CreateRequest).Options.Start == 0 {
		return nil, nil
	}
	next, err := numgenservice.NextNumber(a.Before, e.name)
	return []string{fmt.Sprintf("it holds a counter (at %d), so a new generator would repeat its numbers", next)}, err
}

// lossOfConfig leaves out the releases, which a rollback can restore. It also leaves out a draft that waits for its
// review: reverting the commit that has added an item must not stop CI.
func lossOfConfig(_ *assessment, e *entry) (lost []string, _ error) {
	was := e.old.listed.(*config.Item)
	if was.Draft != nil && !was.AwaitsValue() && was.Review == "" {
		lost = append(lost, fmt.Sprintf("it has an unpublished draft (%d bytes)", was.Draft.Size))
	}
	if was.Scheduled != nil {
		lost = append(lost, fmt.Sprintf("it has a scheduled release (%d bytes)", was.Scheduled.Size))
	}
	return append(lost, amount("it has canary releases", len(was.Gray))...), nil
}

func lossOfConfigGroup(_ *assessment, e *entry) ([]string, error) {
	if e.old.item.(*api.ConfigGroupItem).Review != nil {
		return []string{"it requires review, which this switches off"}, nil
	}
	return nil, nil
}

func lossOfTopic(a *assessment, e *entry) ([]string, error) {
	if e.old.item.(*api.TopicItem).Kind == "log" {
		return []string{"it is an event log, which may hold messages"}, nil // no condition can keep its stream empty
	}
	messages, err := mqservice.MessagesOfTopic(a.Before, e.name)
	return amount("it holds messages", messages), err
}

func lossOfTopicChange(a *assessment, e *entry) ([]string, error) { return a.TopicLosses(e.name) }

func lossOfQueue(a *assessment, e *entry) ([]string, error) {
	return amount("it holds messages", mqservice.MessagesOfQueue(a.Before, e.name)), nil
}

func lossOfQueueChange(a *assessment, e *entry) ([]string, error) { return a.QueueLosses(e.name) }

func lossOfWebhookChange(a *assessment, e *entry) ([]string, error) {
	hook := e.now.item.(*api.WebhookItem)
	had, err := mqservice.HasPreviousSecret(a.Before, hook.Queue, hook.Group)
	if err != nil || !had || e.secretsFromFile {
		return nil, err
	}
	has, err := mqservice.HasPreviousSecret(a.After, hook.Queue, hook.Group)
	if err != nil || has {
		return nil, err
	}
	return []string{"it has a previous_secret that may be in no manifest"}, nil
}

// maxNamedQueues limits the queues that the warning of a policy describes.
const maxNamedQueues = 10

// lossOfPolicy is also for a removal, after which a policy of a lower priority may apply.
func lossOfPolicy(a *assessment, e *entry) (lost []string, err error) {
	policy := cmp.Or(e.now, e.old).item.(*api.PolicyItem)
	host := cmp.Or(policy.VirtualHost, vhost.Default)
	if _, known := a.policyLosses[host]; !known {
		a.policyLosses[host], err = a.PolicyLosses(host)
		if err != nil {
			return nil, err
		}
	}

	named, others := 0, 0
	for _, queue := range a.policyLosses[host] {
		causes := queue.Policies
		if policy.Operator {
			causes = queue.OperatorPolicies
		}
		if !slices.Contains(causes, policy.Name) {
			continue
		}

		mayRead := a.may(mq.GetQueue.Needs(&mq.GetQueueRequest{Queue: queue.Queue}))
		if !mayRead || named == maxNamedQueues {
			others++
			continue
		}
		named++
		for _, loss := range queue.Losses {
			lost = append(lost, fmt.Sprintf("it affects queue %q: %s", queue.Queue, loss))
		}
	}
	return append(lost, amount("it makes further queues lose messages or webhooks", others)...), nil
}

func lossOfPipeline(a *assessment, e *entry) ([]string, error) {
	pipeline := e.old.listed.(*pipelines.Pipeline)
	source := &pipeline.Spec.Source
	switch {
	case source.Topic != "":
		return amount("its queue holds messages", mqservice.MessagesOfQueue(a.Before, pipelines.SourceQueue(pipeline.Name, source))), nil
	case source.Queue != "": // that queue stays, and is its position
		return nil, nil
	case pipeline.Counts.Read > 0:
		return []string{fmt.Sprintf("it has a position (after %d records), so a new pipeline would start over", pipeline.Counts.Read)}, nil
	default:
		return nil, nil
	}
}

// lossOfJob leaves out the history, because every job that has run has one.
func lossOfJob(a *assessment, e *entry) ([]string, error) {
	job := e.old.item.(*jobs.NamedSpec)
	unfinished, _, err := scheduling.CountRuns(a.Before, job.Area, job.Name)
	return amount("it has unfinished runs", unfinished), err
}

// warnOfJobChange returns no loss, because whether a run waits can change between a check and the apply.
func warnOfJobChange(a *assessment, e *entry) ([]string, error) {
	was, existed := e.old.item.(*jobs.NamedSpec)
	if !existed {
		return nil, nil
	}
	job := e.now.item.(*jobs.NamedSpec)

	hasEarlierDeadline := job.StartWithin != 0 && (was.StartWithin == 0 || job.StartWithin < was.StartWithin)
	if hasEarlierDeadline || mayDropMore(was.Misfire, job.Misfire) {
		a.warnWithoutAsking(e, amount("its new start_within or misfire may drop the runs that wait", e.old.listed.(*jobs.JobState).Waiting))
	}
	return nil, nil
}

// mayDropMore reports whether a change of a job's misfire options can drop runs that wait.
func mayDropMore(was, now jobs.Misfire) bool {
	keptAll := was.ApplyToWaiting != nil && !*was.ApplyToWaiting
	keepsAll := now.ApplyToWaiting != nil && !*now.ApplyToWaiting
	was.ApplyToWaiting, now.ApplyToWaiting = nil, nil

	switch {
	case keepsAll, now == jobs.Misfire{Policy: "all"}:
		return false
	case keptAll:
		return true
	}
	return now != was && now != jobs.Misfire{}
}
