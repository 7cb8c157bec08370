// @ts-check
// Ranks the sections of the manual for a question in the reader's own words.
import {MiniSearch, stemmer} from '../lib/minisearch.js';

/** @typedef {{link: string, page: string, heading: string, text: string, code: string}} Section */
/** @typedef {{link: string, page: string, heading: string, excerpt: {text: string, matches: boolean}[]}} Result */

const maxResults = 12;
const excerptLength = 180;

const stopWords = new Set(`a about an and any are as at be by can could do does for from get happen happens has have how i if in into
	is it its make me much my need nekoq of on or our should so that the their them there this to use want was we what when where which why will
	with would you your`.split(/\s+/));

/** A word of a question also finds the others in its row, with a lower weight. */
const synonyms = [
	'delete remove', 'add create', 'node server machine', 'config configuration setting', 'cron schedule periodic recurring',
	'later delay', 'login sso', 'duplicate twice dedupe', 'restore recover', 'rotate renew', 'limit maximum max', 'upgrade update',
	'down died dies crash', 'ttl expire', 'tls ssl https', 'kubernetes k8s', 'permission access role acl', 'publish send produce',
	'consume receive subscribe', 'postgresql postgres', 'typescript javascript', 'go golang', 'migrate import move switch',
	'performance fast speed benchmark throughput', 'memory ram', 'lock mutex', 'lost forgot', 'app application program',
].map((row) => row.split(' ').map(stemmer));
const synonymWeight = 0.5;

/**
 * "Back up" and "backup" are one word. A name such as ack_wait counts as a whole and by its parts.
 * @param {string} text
 */
function wordsOf(text) {
	const joined = text.toLowerCase().replace(/\b(?:(back|set)(?:ing)? (up)|(roll)(?:ing)? (back)|(log) (in))\b/g, '$1$2$3$4$5$6');
	return (joined.match(/[\p{L}\p{N}_]+/gu) ?? [])
		.flatMap((word) => word.includes('_') ? [word, ...word.split('_')] : [word])
		.filter((word) => word !== '');
}

/** @param {string} text */
const termsOf = (text) => wordsOf(text).filter((word) => !stopWords.has(word)).map(stemmer);

/** @param {string} term */
const synonymsOf = (term) => synonyms.filter((row) => row.includes(term)).flat();

/** These pages are about other systems, whose users, queues and keys a reader rarely means without naming the system. */
const aboutOtherSystem = /migrate|pipelines-|amqp|rabbitmq|vhosts|mqtt|nats|etcd|consul/;
const otherSystems = termsOf('migrate pipeline postgresql postgres mysql kafka csv amqp rabbitmq mqtt mosquitto nats jetstream etcd etcdctl consul dns');

/**
 * Most questions have their answer in a guide.
 * @param {Section} section
 * @param {string[]} asked
 */
function weightOf({link}, asked) {
	const [page] = link.split('#');
	let weight = 1;
	if (page.startsWith('reference/')) weight *= 0.7;
	if (/^contribute\/|compatibility/.test(page)) weight *= 0.4;
	if (aboutOtherSystem.test(page) && !asked.some((term) => otherSystems.includes(term))) weight *= 0.5;
	return weight;
}

/**
 * Indexes the sections, and returns a function that searches them.
 * @param {Section[]} sections
 * @returns {(query: string) => Result[]}
 */
export function buildIndex(sections) {
	const index = new MiniSearch({fields: ['heading', 'page', 'text', 'code'], tokenize: termsOf, processTerm: (term) => term});
	index.addAll(sections.map((section, id) => ({id, ...section})));

	return (query) => {
		const asked = [...new Set(termsOf(query))];
		const found = index.search([...new Set([...asked, ...asked.flatMap(synonymsOf)])].join(' '), {
			tokenize: (terms) => terms.split(' '),
			boost: {heading: 2, page: 1, code: 0.4},
			boostTerm: (term) => asked.includes(term) ? 1 : synonymWeight,
			prefix: (term) => term === asked.at(-1) && term.length > 2, // the reader may still be typing it
			fuzzy: (term) => term.length > 5 && asked.includes(term) && 1,
		});

		// MiniSearch multiplies a score by the number of terms found, which would reward many synonyms of one word.
		// What counts is how much of the question a section covers.
		for (const result of found) {
			const covered = asked.filter((term) => [term, ...synonymsOf(term)].some((t) => result.queryTerms.includes(t)));
			result.score *= covered.length ** 1.5 / result.queryTerms.length * weightOf(sections[result.id], asked);
		}

		const best = found.sort((a, b) => b.score - a.score).slice(0, maxResults);
		return best.map(({id, terms}) => ({...sections[id], excerpt: excerptOf(sections[id], terms)}));
	};
}

/**
 * Returns a section's text from the first sentence that has one of the terms, split into words.
 * @param {Section} section
 * @param {string[]} terms
 */
function excerptOf(section, terms) {
	const matches = (/** @type {string} */ text) => termsOf(text).some((term) => terms.includes(term));
	const sentences = (section.text || section.code).split(/(?<=\. )/);
	const text = sentences.slice(Math.max(0, sentences.findIndex(matches))).join('');

	const excerpt = text.length > excerptLength ? `${text.slice(0, text.lastIndexOf(' ', excerptLength))} …` : text;
	return excerpt.split(/([\p{L}\p{N}_]+)/u).map((word) => ({text: word, matches: matches(word)}));
}
