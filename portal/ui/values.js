// @ts-check
// Stored values that an editor cannot show as they are. They are objects, not texts, so a page cannot send a mask or a
// row of replacement characters in their place.
import {bytes, t} from './text.js';

/** An Opaque value can be described and perhaps compared, but has no text. */
export class Opaque {
	/**
	 * @param {string} description
	 * @param {string} [identity] Equal for equal values, and for no others. Absent if that is unknown.
	 */
	constructor(description, identity) {
		this.description = description;
		this.identity = identity;
	}

	/** @returns {never} */
	toJSON() {
		throw new Error(`${t`This value is not shown, so it cannot be sent as text.`}`);
	}

	/** @returns {never} */
	toString() {
		return this.toJSON();
	}
}

/** A Binary value is not UTF-8. As the body of a request, it is sent byte for byte. */
export class Binary extends Opaque {
	/** @param {string} base64 */
	constructor(base64) {
		const content = bytesOf(base64);
		super(`${t`Binary value, ${bytes(content.length)}`}`, base64);
		this.blob = new Blob([content]);
	}
}

/** A Secret is a value that the server has withheld. */
export class Secret extends Opaque {
	/** @param {string} [fingerprint] */
	constructor(fingerprint) {
		super(`${t`Secret value`}`, fingerprint);
	}
}

/**
 * bytesOf decodes the bytes of a response.
 * @param {string | undefined} base64
 */
export function bytesOf(base64 = '') {
	const raw = atob(base64 ?? ''), content = new Uint8Array(raw.length);
	for (let i = 0; i < raw.length; i++) content[i] = raw.charCodeAt(i);
	return content;
}

/**
 * decodeValue returns the bytes of a response as a text, if encoding that text gives the same bytes again.
 * @param {string | undefined} base64
 * @returns {string | Binary}
 */
export function decodeValue(base64 = '') {
	try {
		return new TextDecoder('utf-8', {ignoreBOM: true, fatal: true}).decode(bytesOf(base64));
	} catch {
		return new Binary(base64);
	}
}

/**
 * isSame compares texts, opaque values and JSON data. A field that is undefined counts as absent.
 * @param {any} a
 * @param {any} b
 * @returns {boolean}
 */
export function isSame(a, b) {
	if (a === b) return true;
	if (!a || !b || typeof a !== 'object' || a.constructor !== b.constructor) return false;
	if (a instanceof Opaque) return a.identity === b.identity;
	if (Array.isArray(a) && a.length !== b.length) return false;

	return Object.keys({...a, ...b}).every((name) => isSame(a[name], b[name]));
}

/**
 * compareOpaque says what is known of two values, of which at least one is opaque.
 * @param {string | Opaque} from
 * @param {string | Opaque} to
 */
export function compareOpaque(from, to) {
	const isUnknown = (/** @type {string | Opaque} */ a, /** @type {string | Opaque} */ b) =>
		a instanceof Secret && (a.identity === undefined || !(b instanceof Secret));

	if (isUnknown(from, to) || isUnknown(to, from)) return t`The values may differ. A secret that is not shown cannot be compared.`;
	return isSame(from, to) ? t`The values are equal.` : t`The values differ.`;
}
