// @ts-check
// Reads a JSON file without the silent losses of File.text and JSON.parse.
import {t} from '../ui/text.js';

/**
 * readJSON returns the value in a file, or throws what is wrong with it.
 * @param {Blob} file
 * @returns {Promise<unknown>}
 */
export async function readJSON(file) {
	const text = decode(await file.arrayBuffer());

	let value;
	try {
		value = JSON.parse(text);
	} catch (error) {
		throw {detail: t`The file is not valid JSON: ${/** @type {Error} */ (error).message}`};
	}

	checkLossless(text);
	return value;
}

/** @param {ArrayBuffer} bytes */
function decode(bytes) {
	try {
		return new TextDecoder(encodingOf(bytes), {fatal: true}).decode(bytes);
	} catch {
		throw {detail: t`The file is not valid UTF-8. Save it in that encoding.`};
	}
}

/**
 * encodingOf follows the byte order mark.
 * @param {ArrayBuffer} bytes
 */
function encodingOf(bytes) {
	const [first, second] = new Uint8Array(bytes);
	if (first === 0xff && second === 0xfe) return 'utf-16le';
	if (first === 0xfe && second === 0xff) return 'utf-16be';
	return 'utf-8';
}

/**
 * checkLossless throws if valid JSON repeats a field in one object, or has half of a surrogate pair.
 * @param {string} json
 */
function checkLossless(json) {
	/** @type {Set<string>[]} */
	const openObjects = [];
	let lastString = '';
	let line = 1;

	for (let at = 0; at < json.length; at++) {
		switch (json[at]) {
		case '\n':
			line++;
			break;
		case '{':
			openObjects.push(new Set());
			break;
		case '}':
			openObjects.pop();
			break;
		case '"': {
			const end = closingQuote(json, at);
			lastString = JSON.parse(json.slice(at, end + 1));
			if (!lastString.isWellFormed()) {
				throw {detail: t`Line ${line}: a string is not valid Unicode. Use “value” for binary data.`};
			}
			at = end;
			break;
		}
		case ':': {
			const fields = openObjects[openObjects.length - 1];
			if (fields.has(lastString)) {
				throw {detail: t`Line ${line}: the field “${lastString.slice(0, 64)}” appears twice in one object. Remove one.`};
			}
			fields.add(lastString);
			break;
		}
		}
	}
}

/**
 * @param {string} json
 * @param {number} openingQuote
 */
function closingQuote(json, openingQuote) {
	let at = openingQuote + 1;
	while (json[at] !== '"') {
		at += json[at] === '\\' ? 2 : 1;
	}
	return at;
}
