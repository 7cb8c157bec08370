// @ts-check
// The output of programs that write for a terminal.

/* eslint-disable no-control-regex -- the sequences of ECMA-48 consist of control characters */
const controlSequence = /\x1b\[[0-?]*[ -/]*[@-~]/; // a colour, or a move of the cursor
const systemCommand = /\x1b\][^\x07\x1b\n]*(?:\x07|\x1b\\)/; // a window title, or the target of a link
const shortSequence = /\x1b[ -/]*[0-~]/;
/* eslint-enable no-control-regex */

const escapeSequences = new RegExp([controlSequence, systemCommand, shortSequence].map(({source}) => source).join('|'), 'g');

/**
 * plainText removes colour codes and other escape sequences. A carriage return, with which a progress bar redraws its
 * line, begins a new one.
 * @param {string} [output]
 */
export const plainText = (output = '') => output.replace(escapeSequences, '').replace(/\r+\n?/g, '\n');
