// @ts-check
// Integers that JavaScript would round, such as a limit of 9223372036854775807. A form must not send them back rounded.

/** @typedef {{rawJSON: string}} Digits JSON.stringify writes them as a number. */

const {rawJSON, isRawJSON} = /** @type {{rawJSON: (text: string) => Digits, isRawJSON: (value: unknown) => value is Digits}} */ (/** @type {unknown} */ (JSON));

const integer = /^(0|-?[1-9]\d*)$/;
const longNumber = /[:,[]\s*-?\d{16}/;

/**
 * The digits of the rounded members of parsed objects and arrays.
 * @type {WeakMap<object, Map<string, string>>}
 */
const digitsIn = new WeakMap();

/**
 * @this {object}
 * @param {string} name
 * @param {unknown} value
 * @param {{source?: string}} [context]
 */
function noteDigits(name, value, {source = ''} = {}) {
	const isRounded = integer.test(source) && !Number.isSafeInteger(value);
	if (isRounded) digitsIn.set(this, (digitsIn.get(this) ?? new Map()).set(name, source));
	return value;
}

/**
 * parseJSON is JSON.parse, and remembers for `exact` what it has rounded.
 * @param {string} text
 */
export const parseJSON = (text) => JSON.parse(text, longNumber.test(text) ? noteDigits : undefined);

/**
 * exact copies a response, or any part of it, with Digits in place of rounded numbers.
 * @template Value
 * @param {Value} value
 * @returns {Value}
 */
export function exact(value) {
	if (!value || typeof value !== 'object' || isRawJSON(value)) return value;

	const members = Object.entries(value).map(([name, member]) => {
		const digits = digitsIn.get(value)?.get(name);
		return [name, digits ? rawJSON(digits) : exact(member)];
	});
	return /** @type {Value} */ (Array.isArray(value) ? members.map(([, member]) => member) : Object.fromEntries(members));
}

/**
 * integerOf converts what was typed. Other text stays as it is, so that the server rejects it.
 * @param {string} text
 */
export function integerOf(text) {
	if (!integer.test(text)) return text;
	return Number.isSafeInteger(Number(text)) ? Number(text) : rawJSON(text);
}

/**
 * digitsOf returns what an input shows for a member of `exact`, or for a result of integerOf.
 * @param {unknown} value
 */
export const digitsOf = (value) => isRawJSON(value) ? value.rawJSON : String(value ?? '');
