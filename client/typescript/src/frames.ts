// The content type that carries message bodies without escaping. Each frame is a 4-byte big-endian length and that many bytes.
// The first frame is the operation's JSON document, and each further one is the body of a message.

import { NekoQError } from "./errors.js";

export const FRAMES = "application/vnd.nekoq.frames";

const LENGTH_BYTES = 4;

export function joinFrames(frames: readonly (string | Uint8Array)[]): Buffer {
  let size = 0;
  for (const frame of frames) size += LENGTH_BYTES + Buffer.byteLength(frame);

  const joined = Buffer.allocUnsafe(size);
  let offset = 0;
  for (const frame of frames) {
    const start = offset + LENGTH_BYTES;
    let { length } = frame;
    if (typeof frame === "string") length = joined.write(frame, start);
    else joined.set(frame, start);

    joined.writeUInt32BE(length, offset);
    offset = start + length;
  }
  return joined;
}

/** Returns copies, so that a message that the application keeps does not keep the whole response in memory. */
export function splitFrames(joined: Buffer): Buffer[] {
  const frames: Buffer[] = [];
  for (let offset = 0; offset < joined.length; ) {
    const start = offset + LENGTH_BYTES;
    const end = start > joined.length ? Infinity : start + joined.readUInt32BE(offset);
    if (end > joined.length) throw new NekoQError("internal", "the response ends in the middle of a frame");

    frames.push(Buffer.from(joined.subarray(start, end)));
    offset = end;
  }
  return frames;
}
