// The frames of an error, in the form that the server keeps with a message.

import { unescape } from "node:querystring";

import { clip } from "./encoding.js";
import { runHandler } from "./handler.js";

const MAX_STACK_BYTES = 1024;
const MAX_NAME_BYTES = 256;
const FRAME_START = /^ +at (?:async )?/;
const FRAME_END = /:(\d{1,10}):\d+(\)?)$/;
/** Its frames only resume an async function. */
const TASK_QUEUE = "node:internal/process/task_queues";

interface Frame {
  name: string;
  file: string;
  line: string;
}

/** Returns the innermost frames of whatever a handler has thrown, if it has any. It never throws itself. */
export function formatStack(error: unknown): string | undefined {
  try {
    return fitFrames(framesOf(error as Error)) || undefined;
  } catch {
    return undefined; // it is no object, or a getter or a proxy has thrown
  }
}

/** Yields the frames inside the handler, innermost first. */
function* framesOf({ stack, message }: Error): Generator<Frame> {
  if (typeof stack !== "string") return;

  for (const line of linesOfFrames(stack, String(message ?? ""))) {
    const frame = parseFrame(line);
    if (frame?.name === runHandler.name) return;
    if (frame && frame.file !== TASK_QUEUE) yield frame;
  }
}

/** Leaves the message out. It can have lines that look like frames, such as the output of a child process. */
function linesOfFrames(stack: string, message: string): string[] {
  const header = `${message}\n`;
  const messageAt = message ? stack.indexOf(header) : -1;
  const beginsWithMessage = messageAt >= 0 && !stack.slice(0, messageAt).includes("\n");
  const lines = (beginsWithMessage ? stack.slice(messageAt + header.length) : stack).split("\n");
  if (beginsWithMessage && FRAME_START.test(lines[0] ?? "")) return lines;

  // The stack may have an earlier message. Only the last run of frames is safe, without those that the message still has.
  const isFrame = (line: string) => FRAME_START.test(line) && !message.includes(line);
  const untilLastFrame = lines.slice(0, lines.findLastIndex(isFrame) + 1);
  return untilLastFrame.slice(untilLastFrame.findLastIndex((line) => !isFrame(line)) + 1);
}

/** Parses "at NAME (FILE:LINE:COLUMN)" and "at FILE:LINE:COLUMN". Built-in functions have no file, and are left out. */
function parseFrame(text: string): Frame | undefined {
  const start = FRAME_START.exec(text);
  const end = FRAME_END.exec(text);
  if (!start || !end) return undefined;

  const [, line = "", isNamed] = end;
  const place = text.slice(start[0].length, end.index);
  if (!isNamed) return { name: "<anonymous>", file: pathOf(place), line };

  const nameEnd = place.indexOf(" (");
  if (nameEnd < 0) return undefined;
  return { name: clip(place.slice(0, nameEnd), MAX_NAME_BYTES), file: pathOf(place.slice(nameEnd + " (".length)), line };
}

function pathOf(location: string): string {
  // A data URL is the module's source text.
  if (location.startsWith("data:") || location.startsWith("eval at ")) return "<anonymous>";
  return location.startsWith("file://") ? unescape(location.slice("file://".length)).replaceAll("\n", " ") : location;
}

/** Keeps whole frames. If even the first one is too long, its path loses its start. */
function fitFrames(frames: Iterable<Frame>): string {
  let stack = "";
  for (const frame of frames) {
    const longer = stack ? `${stack}\n${formatFrame(frame)}` : formatFrame(frame);
    const excess = Buffer.byteLength(longer) - MAX_STACK_BYTES;
    if (excess > 0) return stack || formatFrame({ ...frame, file: dropBytes(frame.file, excess) });
    stack = longer;
  }
  return stack;
}

function formatFrame({ name, file, line }: Frame): string {
  return `${name} (${file}:${line})`.toWellFormed();
}

/** Removes bytes from the start of a text, and the rest of a character that this cuts. */
function dropBytes(text: string, count: number): string {
  return Buffer.from(text).subarray(count).toString().replace(/^\uFFFD+/, "");
}
