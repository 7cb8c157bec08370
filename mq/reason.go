package mq

import (
	"strings"

	"nekoq/services/outgoing"
)

// displayedReasons maps stored reasons to the text that users see. Appliers write the reasons into rows,
// so they cannot be reworded: all nodes must write the same bytes during a rolling upgrade.
var displayedReasons = map[string]string{
	"delivered too often": "maximum deliveries reached",
	"given back":          "retry requested",
}

// displayReason returns the text that users see for the stored reason of a failed delivery or a
// dead letter. It hides the secrets of a webhook's URL, which older releases stored in reasons.
func displayReason(stored string) string {
	if displayed, ok := displayedReasons[stored]; ok {
		return displayed
	}
	if strings.HasPrefix(stored, "webhook: ") {
		return outgoing.RedactText(stored)
	}
	return stored
}
