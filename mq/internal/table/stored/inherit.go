package stored

import (
	"slices"
	"strconv"
	"strings"

	"nekoq/mq/internal/content"
	"nekoq/services/errs"
)

// Pipelines and the editing of dead letters work on text headers, which have no types and lack some properties.
// Such a message is therefore rebuilt from the properties of its original, and only what was changed comes from the text.

// eventIDHeader is generated for a pipeline's record, and numbered when a step makes several records of one.
const eventIDHeader = "ce-id"

// maxPropertyBytes is what fits into a frame of 128 KiB, beside the envelope and the content header's other fields.
// Some clients drop a message with more.
const maxPropertyBytes = 128<<10 - 20

// Original is the AMQP message from which another was made.
type Original struct {
	Properties []byte
	// Headers are the text headers before they were changed. They may have more than Properties yields.
	Headers []Header
	// OmitUserID is set if somebody else than the named user has changed the message.
	OmitUserID bool
}

// Inherit turns m, which has text headers, into an AMQP message of an exchange. It gets the properties of its
// original, with the changes that its headers have undergone, and with its priority, TTL and reply address if it
// has any. Its text headers stay the same. Storing the result needs clusterversion.ForwardedAMQP.
func (m *Message) Inherit(exchange string, from Original) error {
	p, err := content.ParseProperties(from.Properties)
	if err == nil {
		err = p.Headers().Validate()
	}
	if err != nil {
		return errMalformedProperties(err)
	}

	if !slices.Equal(from.Headers, m.Headers) {
		applyChanges(&p, from.Headers, m.Headers)
	}
	if m.Priority > 0 {
		p[content.Priority] = []byte{m.Priority}
	}
	if m.TTL > 0 {
		p[content.Expiration] = strconv.AppendUint(nil, min(m.TTL, maxExpiration), 10)
	}
	if m.Reply != "" && len(m.Reply) <= content.MaxShortString {
		p[content.ReplyTo] = []byte(m.Reply)
	}
	if from.OmitUserID {
		p[content.UserID] = nil
	}

	properties := p.Append(nil)
	if size := len(properties); size > maxPropertyBytes && size > len(from.Properties) {
		return errs.New(errs.InvalidArgument, "the AMQP properties and headers would grow to %d bytes, and a frame holds %d; "+
			"move large values into the body", size, maxPropertyBytes)
	}

	heir, err := NewAMQPMessage(exchange, m.Key, properties, m.Data)
	if err != nil {
		return err
	}
	heir.UniqueID = m.UniqueID
	heir.Reply = m.Reply
	heir.Headers = headersBeyond(deriveHeaders(heir.Properties()), m.Headers)
	*m = heir
	return nil
}

// applyChanges replaces the properties and fields whose text headers differ between before and after.
func applyChanges(p *content.Properties, before, after []Header) {
	was := valuesByName(before, foldedName)
	now := valuesByName(after, foldedName)
	isChanged := func(name string) bool { return !slices.Equal(was[foldedName(name)], now[foldedName(name)]) }

	hasOwnID := false
	table := p.Headers()[:0:0] // an absent table stays absent
	for field, value := range p.Headers().All() {
		name := content.EscapeHeaderName(field)
		hasOwnID = hasOwnID || foldedName(name) == eventIDHeader
		if isShadowed(p, name) || !isChanged(name) {
			table = table.Append(string(field), value)
		}
	}
	for i, name := range propertyHeaders {
		if name != "" && content.Property(i) != content.UserID && isChanged(name) {
			p[i] = nil
		}
	}

	hasGeneratedID := was[eventIDHeader] != nil && !hasOwnID
	var added []Header
	for _, h := range after {
		switch {
		case !isChanged(h.Name), h.Name == SubjectHeader, h.Name == OmittedHeader:
		case h.Name == eventIDHeader && hasGeneratedID:
		case !setProperty(p, h):
			added = append(added, h)
		}
	}
	p[content.Headers] = append(table, tableOfHeaders(added)...)
}

// headersBeyond returns the headers of all whose names have other values in derived, or none.
func headersBeyond(derived, all []Header) (beyond []Header) {
	exactName := func(name string) string { return name }
	has := valuesByName(derived, exactName)
	wants := valuesByName(all, exactName)
	for _, h := range all {
		if !slices.Equal(has[h.Name], wants[h.Name]) {
			beyond = append(beyond, h)
		}
	}
	return beyond
}

// overlayHeaders is the inverse of headersBeyond. It modifies derived.
func overlayHeaders(derived, beyond []Header) []Header {
	if len(beyond) == 0 {
		return derived
	}

	replaced := valuesByName(beyond, foldedName)
	derived = slices.DeleteFunc(derived, func(h Header) bool { return replaced[foldedName(h.Name)] != nil })
	return append(derived, beyond...)
}

func valuesByName(headers []Header, nameOf func(string) string) map[string][]string {
	values := make(map[string][]string, len(headers))
	for _, h := range headers {
		name := nameOf(h.Name)
		values[name] = append(values[name], h.Value)
	}
	return values
}

// foldedName returns one spelling for the names whose case does not matter: those of properties and of CloudEvents' attributes.
func foldedName(name string) string {
	const attributePrefix = "ce-"
	if i, ok := propertyOfHeader(name); ok {
		return propertyHeaders[i]
	}
	if len(name) > len(attributePrefix) && strings.EqualFold(name[:len(attributePrefix)], attributePrefix) {
		return strings.ToLower(name)
	}
	return name
}
