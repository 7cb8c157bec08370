package grpcapi

import (
	"iter"

	"google.golang.org/protobuf/encoding/protowire"

	pb "nekoq/mq/eventspb"
	"nekoq/services/errs"
	"nekoq/services/grpcserver"
)

const (
	maxEvents     = 1000
	maxReceipts   = 1000
	maxAttributes = 100_000 // across all events of a request

	// maxAcknowledgeBytes keeps a small mq.max_publish_bytes from limiting acknowledgements.
	maxAcknowledgeBytes = 1 << 20
)

// The protobuf numbers of the fields that checkSize counts.
const (
	fieldEvent, fieldBatch, fieldReceipts = 2, 2, 2 // of the requests
	fieldEvents                           = 1       // of CloudEventBatch
	fieldAttributes                       = 5       // of CloudEvent
)

// checkSize limits the events, attributes and receipts of a request before it is decoded. An empty one
// takes two bytes on the wire, but a hundred in memory.
func checkSize(b []byte, request any) error {
	var events, attributes, receipts int
	countAttributes := func(event []byte) {
		for range fields(event, fieldAttributes) {
			attributes++
		}
	}

	switch request.(type) {
	case *pb.PublishRequest:
		for event := range fields(b, fieldEvent) {
			countAttributes(event)
		}
	case *pb.PublishBatchRequest:
		for batch := range fields(b, fieldBatch) {
			for event := range fields(batch, fieldEvents) {
				events++
				countAttributes(event)
			}
		}
	case *pb.AcknowledgeRequest:
		for range fields(b, fieldReceipts) {
			receipts++
		}
	case *pb.SubscribeRequest:
		return checkLimit(grpcserver.LargeRequest, len(b), "bytes")
	}

	if err := checkLimit(maxEvents, events, "events"); err != nil {
		return err
	}
	if err := checkLimit(maxAttributes, attributes, "attributes"); err != nil {
		return err
	}
	return checkLimit(maxReceipts, receipts, "receipts")
}

func checkLimit(limit, count int, unit string) error {
	if count <= limit {
		return nil
	}
	return errs.New(errs.TooLarge, "the request has %d %s, but the limit is %d; send fewer per request", count, unit, limit)
}

// fields yields the values of a length-delimited field. It leaves malformed input to the decoder.
func fields(message []byte, number protowire.Number) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		for b := message; len(b) > 0; {
			found, kind, size := protowire.ConsumeField(b)
			if size < 0 {
				return
			}

			if found == number && kind == protowire.BytesType {
				_, _, tag := protowire.ConsumeTag(b)
				if value, _ := protowire.ConsumeBytes(b[tag:]); !yield(value) {
					return
				}
			}
			b = b[size:]
		}
	}
}
