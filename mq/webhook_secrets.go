package mq

import (
	"context"
	"errors"
	"maps"
	"net/url"
	"slices"
	"strings"

	"nekoq/internal/sealed"
	"nekoq/internal/unexpanded"
	"nekoq/mq/api"
	"nekoq/mq/internal/table/topology"
	"nekoq/mq/webhook"
	"nekoq/services/errs"
	"nekoq/services/notify"
	"nekoq/services/outgoing"
	"nekoq/services/record"
	"nekoq/services/state"
)

func webhookPurpose(id groupKey) string {
	return "webhook/" + url.PathEscape(id.queue) + "/" + id.group
}

// transformWebhookSecrets replaces each signing key and header value of hook with the result of
// transform. purpose binds a ciphertext to its webhook and field.
func transformWebhookSecrets(id groupKey, hook *topology.Webhook, transform func(purpose, text string) (string, error)) (err error) {
	apply := func(field, text string) string {
		if err == nil {
			text, err = transform(webhookPurpose(id)+field, text)
		}
		return text
	}

	hook.Secret, hook.PreviousSecret = apply("", hook.Secret), apply("/previous secret", hook.PreviousSecret)
	hook.Headers = maps.Clone(hook.Headers)
	for name, value := range hook.Headers {
		hook.Headers[name] = apply("/header "+name, value)
	}
	return err
}

// encryptSecrets encrypts the secrets of a new definition. A client may write back a definition
// that it has read, with the secrets redacted. The stored secrets are then kept, provided that the
// destination is unchanged.
func (h *webhooks) encryptSecrets(ctx context.Context, req *api.Webhook, hook *topology.Webhook) error {
	id, sent := groupKey{req.Queue, req.Group}, hook.Headers
	err := transformWebhookSecrets(id, hook, func(purpose, text string) (string, error) { return h.keys.SealText(purpose, text, "") })
	if err != nil {
		return err
	}

	view, err := h.view(ctx, false /* stale */)
	if err != nil {
		return err
	}
	defer view.Release()
	if err := h.checkExpanded(view, req, sent); err != nil {
		return err
	}
	if err := h.restoreSecrets(view, req, hook, sent); err != nil {
		return err
	}
	hook.URL, err = sealed.Sealer{Keys: h.keys}.URL(webhookPurpose(id)+"/url", hook.URL, "")
	return err
}

// checkExpanded rejects a new secret such as ${SIGNING_KEY}. sent has the headers of the request.
func (h *webhooks) checkExpanded(view *state.View, req *api.Webhook, sent map[string]string) error {
	// The secrets of a new webhook, and those whose key is lost, count as new.
	id := groupKey{req.Queue, req.Group}
	stored, _ := topology.ReadWebhook(view, req.Queue, req.Group)
	stored.URL, _ = sealed.Open(h.keys, webhookPurpose(id)+"/url", stored.URL)
	_ = transformWebhookSecrets(id, &stored, h.keys.OpenText)

	for _, name := range slices.Sorted(maps.Keys(sent)) {
		if err := unexpanded.Check("headers."+name, sent[name], stored.Headers[name]); err != nil {
			return err
		}
	}
	if err := unexpanded.Check("url", req.URL, stored.URL); err != nil {
		return err
	}
	if err := unexpanded.Check("secret", req.Secret, stored.Secret); err != nil {
		return err
	}

	if req.PreviousSecret == stored.Secret { // a rotation, which is the way to replace such a key
		return nil
	}
	return unexpanded.Check("previous_secret", req.PreviousSecret, stored.PreviousSecret)
}

// restoreSecrets puts the stored secrets in place of redacted ones. sent has the headers of the request.
func (h *webhooks) restoreSecrets(view *state.View, req *api.Webhook, hook *topology.Webhook, sent map[string]string) error {
	keepsKeys := req.Signed && req.Secret == ""
	hidden := slices.DeleteFunc(slices.Sorted(maps.Keys(sent)), func(name string) bool { return sent[name] != outgoing.Hidden })
	if !keepsKeys && len(hidden) == 0 && !strings.Contains(req.URL, outgoing.Hidden) {
		return nil
	}
	stored, err := topology.ReadWebhook(view, req.Queue, req.Group)
	if err == nil {
		stored.URL, err = sealed.Open(h.keys, webhookPurpose(groupKey{req.Queue, req.Group})+"/url", stored.URL)
	}
	if err != nil {
		return err
	}
	if hook.URL, err = outgoing.RestoreURL("url", req.URL, stored.URL); err != nil {
		return err
	}

	changed := changedDestination(req.URL, sent, &stored)
	switch {
	case keepsKeys && (stored.Secret == "" || changed != ""):
		return errs.Invalid("signed", true,
			"the secret as well, because the destination is new or changed; omit signed to send unsigned requests")
	case changed != "" && len(hidden) > 0:
		return outgoing.ErrSecretNeeded("headers", changed)
	case changed != "":
		return outgoing.ErrSecretNeeded("url", changed)
	case keepsKeys:
		hook.Secret, hook.PreviousSecret = stored.Secret, stored.PreviousSecret
	}

	for _, name := range hidden {
		value, ok := stored.Headers[name]
		if !ok {
			return outgoing.ErrSecretNeeded("headers", name)
		}
		hook.Headers[name] = value
	}
	return nil
}

// changedDestination returns the name of a field or header whose change could send stored secrets to
// another destination, or "". A secret sent in plain text always counts as changed, so that no response
// confirms a guess.
func changedDestination(url string, headers map[string]string, stored *topology.Webhook) string {
	if url != outgoing.RedactURL(stored.URL) {
		return "url"
	}
	for _, name := range slices.Concat(slices.Sorted(maps.Keys(headers)), slices.Sorted(maps.Keys(stored.Headers))) {
		if outgoing.IsRoutingHeader(name) && headers[name] != outgoing.Hidden {
			return name
		}
	}
	return ""
}

// decryptSecrets gives an endpoint the URL, headers and signing keys of its webhook.
func (h *webhooks) decryptSecrets(id groupKey, hook topology.Webhook, to *webhook.Endpoint) (err error) {
	to.URL, err = sealed.Open(h.keys, webhookPurpose(id)+"/url", hook.URL)
	if err != nil {
		return err
	}
	if err := transformWebhookSecrets(id, &hook, h.keys.OpenText); err != nil {
		return err
	}

	to.Headers = hook.Headers
	to.Keys = nil
	for _, secret := range []string{hook.Secret, hook.PreviousSecret} {
		if secret == "" {
			continue
		}
		key, err := notify.ParseKey("secret", secret)
		if err != nil {
			key = notify.HMACKey([]byte(secret)) // an older release accepted it as plain text
		}
		to.Keys = append(to.Keys, key)
	}
	return outgoing.RequireSecrets(to.URL, hook.Headers, hook.Secret, hook.PreviousSecret)
}

// Reseal re-encrypts the webhook secrets that use an older key or none, and yields each changed row.
func (s *Service) Reseal(v *state.View, yield func(t state.TableID, key, renewed []byte) bool) (err error) {
	sealer := sealed.Sealer{Keys: s.webhooks.keys}
	more := true
	scanErr := topology.ScanWebhooks(v, func(queue, group string, old topology.Webhook) {
		if err != nil || !more {
			return
		}

		id := groupKey{queue, group}
		renewed := old
		renewed.URL, err = sealer.Renew(webhookPurpose(id)+"/url", old.URL, sealer.URL)
		if err != nil {
			return
		}
		if err = transformWebhookSecrets(id, &renewed, s.webhooks.keys.RenewText); err != nil {
			return
		}

		if row := record.Encode(&renewed); !slices.Equal(row, record.Encode(&old)) {
			more = yield(topology.Webhooks, topology.GroupKey(queue, group), row)
		}
	})
	return errors.Join(err, scanErr)
}
