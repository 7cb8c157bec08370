package frame

import (
	"fmt"
	"strings"

	"nekoq/mq/internal/content"
)

// Code is a reply code.
type Code uint16

// The reply codes.
const (
	ReplySuccess       Code = 200
	ContentTooLarge    Code = 311
	NoRoute            Code = 312
	ConnectionForced   Code = 320
	AccessRefused      Code = 403
	NotFound           Code = 404
	ResourceLocked     Code = 405
	PreconditionFailed Code = 406
	FrameError         Code = 501
	SyntaxError        Code = 502
	CommandInvalid     Code = 503
	ChannelError       Code = 504
	UnexpectedFrame    Code = 505
	ResourceError      Code = 506
	NotAllowed         Code = 530
	NotImplemented     Code = 540
	InternalError      Code = 541
)

var codeNames = map[Code]string{
	ReplySuccess: "REPLY_SUCCESS", ContentTooLarge: "CONTENT_TOO_LARGE", NoRoute: "NO_ROUTE",
	ConnectionForced: "CONNECTION_FORCED", AccessRefused: "ACCESS_REFUSED", NotFound: "NOT_FOUND",
	ResourceLocked: "RESOURCE_LOCKED", PreconditionFailed: "PRECONDITION_FAILED", FrameError: "FRAME_ERROR",
	SyntaxError: "SYNTAX_ERROR", CommandInvalid: "COMMAND_INVALID", ChannelError: "CHANNEL_ERROR",
	UnexpectedFrame: "UNEXPECTED_FRAME", ResourceError: "RESOURCE_ERROR", NotAllowed: "NOT_ALLOWED",
	NotImplemented: "NOT_IMPLEMENTED", InternalError: "INTERNAL_ERROR",
}

// String returns the name with which a reply text starts.
func (c Code) String() string { return codeNames[c] }

// IsHard reports whether an exception with the code closes the connection, and not only a channel.
func (c Code) IsHard() bool { return c == ConnectionForced || c >= 500 }

// Errorf returns an exception with the code.
func (c Code) Errorf(format string, args ...any) error {
	return &Exception{Code: c, Text: fmt.Sprintf(format, args...)}
}

// Exception is an error that closes a channel or a connection.
type Exception struct {
	Code   Code
	Text   string
	Method ID // the cause; 0 if it is not known
}

// Error returns the reply text. It fits a short string and is valid UTF-8, which some clients require.
func (e *Exception) Error() string {
	text := e.Code.String() + " - " + e.Text
	if len(text) > content.MaxShortString {
		text = text[:content.MaxShortString-len("...")] + "..."
	}
	return strings.ToValidUTF8(text, "?")
}
