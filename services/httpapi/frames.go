package httpapi

import (
	"encoding/binary"
	"strconv"
	"strings"

	"github.com/danielgtaylor/huma/v2"
	"github.com/gin-gonic/gin"

	"nekoq/services/errs"
	"nekoq/services/operation"
)

// framesType is the content type of a JSON document that is followed by the bodies of its messages, which then
// need neither escaping nor base64. Each of these frames begins with its length, in 4 big-endian bytes.
const framesType = "application/vnd.nekoq.frames"

const frameLengthBytes = 4

// framedRequest is a request that can be sent as frames.
type framedRequest interface {
	// AttachBodies calls next for the body of each message.
	AttachBodies(next func() ([]byte, error)) error
}

// framedResponse is a response that can be sent as frames.
type framedResponse interface {
	// DetachBodies returns a copy without the bodies of the messages, and these.
	DetachBodies() (rest any, bodies []string)
}

func framesMedia() *huma.MediaType {
	return &huma.MediaType{Schema: &huma.Schema{
		Type: huma.TypeString, Format: "binary",
		Description: "The JSON document without text and data, and then the body of each message. Each has a prefix of 4 big-endian bytes with its length.",
	}}
}

// cutFrame returns the first frame of a request body, and what follows it.
func cutFrame(body []byte) (frame, rest []byte, err error) {
	if len(body) < frameLengthBytes {
		return nil, nil, invalidFrames("a frame is missing")
	}

	length, rest := int64(binary.BigEndian.Uint32(body)), body[frameLengthBytes:]
	if length > int64(len(rest)) {
		return nil, nil, invalidFrames("a frame has the length " + itoa(length) + ", but only " + strconv.Itoa(len(rest)) + " bytes follow")
	}
	return rest[:length:length], rest[length:], nil
}

// attachFrames gives the frames after the JSON document to the request's messages.
func attachFrames(req framedRequest, frames []byte) error {
	err := req.AttachBodies(func() (body []byte, err error) {
		body, frames, err = cutFrame(frames)
		return body, err
	})
	if err == nil && len(frames) > 0 {
		return invalidFrames(strconv.Itoa(len(frames)) + " bytes follow the last message")
	}
	return err
}

func invalidFrames(problem string) error {
	const want = "one frame of JSON, and one for each message"
	return errs.New(errs.InvalidArgument, "body: %s: want %s", problem, want).With(errs.Detail{Field: "body", Limit: want})
}

func acceptsFrames(c *gin.Context) bool { return strings.Contains(c.GetHeader("Accept"), framesType) }

// writeFrames responds with the frames of resp.
func writeFrames(c *gin.Context, status int, resp framedResponse) {
	rest, bodies := resp.DetachBodies()
	document, err := operation.ResponseJSON(rest)
	if err != nil {
		Fail(c, errs.New(errs.Internal, "internal error").Wrap(err))
		return
	}

	size := frameLengthBytes + len(document)
	for _, body := range bodies {
		size += frameLengthBytes + len(body)
	}
	frames := appendFrame(make([]byte, 0, size), document)
	for _, body := range bodies {
		frames = appendFrame(frames, body)
	}
	writeBody(c, status, []string{framesType}, frames)
}

func appendFrame[T string | []byte](dst []byte, frame T) []byte {
	dst = binary.BigEndian.AppendUint32(dst, uint32(len(frame)))
	return append(dst, frame...)
}
