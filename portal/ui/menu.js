// The places, beside the page or in the menu: that is how phones get to them, and where the keys are told.
import {html} from '../lib/preact.js';
import {GuideLink} from './guide.js';
import {Look} from './look.js';
import {Dialog} from './parts.js';
import {places} from './places.js';
import {t} from './text.js';

export const Places = ({at}) => places.map((p) => html`
	<a class="place" href="/portal/${p.path}" aria-current=${p === at ? 'page' : undefined}>${p.name()}<kbd>g ${p.key}</kbd></a>`);

const keys = () => [['/', t`Search`], ['Ctrl S', t`Review your changes`], ['← ↑ ↓ →', t`Navigate a tree`], ['Esc', t`Close`], ['?', t`Open this menu`]];

export const Menu = ({at, close}) => html`<${Dialog} kind="drawer" label=${t`Menu`} close=${close}>
	<div class="row"><h1>${t`Menu`}</h1><button class="push" onClick=${close}>${t`Close`}</button></div>
	<div class="menu-places" onClick=${(e) => e.target.closest('a') && close()}><${Places} at=${at} /><${GuideLink} /></div>
	<${Look} />
	<dl class="pairs desk">${keys().map(([key, does]) => html`<dt><kbd>${key}</kbd></dt><dd>${does}</dd>`)}</dl><//>`;
