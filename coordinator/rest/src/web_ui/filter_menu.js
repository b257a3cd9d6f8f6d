// The filter field, and its menu of suggestions.
import { nextFocusIndex } from './arrow_keys.js';
import { expandDateShorthand } from './dates.js';
import { LiveQuery } from './live.js';
import { $, eventTarget, loadUiModule } from './ui.js';

/**
 * @typedef {object} FilterActions
 * @property {() => LoadedState | null} getState
 * @property {(filter: string) => unknown} setFilter
 * @property {(name: string) => unknown} setCaption
 * @property {() => void} onInput
 */

/**
 * Moves the focus from the filter field into its suggestions, or between them. Returns whether it handled the key.
 * @param {KeyboardEvent} event
 */
function moveSuggestionFocus(event) {
  /** @type {HTMLElement[]} */
  const buttons = [...$('#facets').querySelectorAll('button')];
  const index = buttons.indexOf(eventTarget(event));
  if (index < 0 && event.key !== 'ArrowDown') return false;

  const getRect = (/** @type {number} */ i) => buttons[i].getBoundingClientRect();
  const next = index < 0 ? 0 : nextFocusIndex(event.key, index, buttons.length, getRect);
  if (next === null) return false;
  if (next === index && event.key === 'ArrowUp') $('#filter').focus();
  else buttons[next]?.focus();
  return true;
}

export class FilterMenu {
  #form = $('#filter-form');
  #field = $('#filter');
  #menu = $('#facets');
  #isOpen = false;
  /** @type {typeof import('./facets.js') | undefined} */
  #module;
  /**
   * The facets of the open menu. Unset until they have loaded.
   * @type {import('./facets.js').Facet[] | undefined}
   */
  #facets;
  #errorMessage = '';
  /** Whether the down arrow was pressed before the menu had loaded. */
  #isFocusPending = false;

  #query = new LiveQuery({
    load: async (signal) => {
      this.#module = /** @type {typeof import('./facets.js')} */ (await loadUiModule('facets'));
      const state = this.actions.getState();
      return state ? this.#module.loadFacets(state, this.#field.value, signal) : [];
    },
    onData: (facets) => {
      this.#facets = facets;
      this.#render();
    },
    onError: (error) => {
      this.#errorMessage = error?.message ?? '';
      if (error) this.#render();
    },
  });

  /** @param {FilterActions} actions */
  constructor(actions) {
    this.actions = actions;
    const form = this.#form;
    const field = this.#field;
    form.addEventListener('submit', (event) => {
      event.preventDefault();
      // Enter selects the first suggestion.
      const first = $('#facets.autocomplete:not([hidden]) button');
      if (first) first.click();
      else this.#apply(field.value);
    });

    field.addEventListener('input', () => {
      actions.onInput();
      this.#open();
      if (!field.value) this.#apply('');
      else if (this.#module?.namesUnloadedFacet(field.value, this.#facets ?? [])) this.#query.start();
    });
    field.addEventListener('click', () => this.#open());
    field.addEventListener('focus', () => this.#open());

    // Keep the focus in the field when the menu or its backdrop is pressed, so that the menu stays open for the click.
    form.addEventListener('mousedown', (event) => {
      if (event.target !== field && !this.#menu.hidden) event.preventDefault();
    });
    // On a phone, the form has a backdrop, so a tap beside the menu does nothing but close it.
    form.addEventListener('click', (event) => {
      if (event.target === form || eventTarget(event).id === 'close-facets') field.blur();
      if (!form.contains(document.activeElement)) this.#close();
    });
    form.addEventListener('focusout', ({ relatedTarget }) => {
      if (form.contains(/** @type {Node | null} */ (relatedTarget))) return;
      this.#close();
      if (field.value !== field.defaultValue) this.#apply(field.value);
    });

    form.addEventListener('keydown', (event) => {
      // Tab closes the menu before the browser moves the focus, so that it skips the suggestions.
      if (['Escape', 'Tab'].includes(event.key)) {
        event.stopPropagation();
        field.focus();
        this.#close();
        return;
      }
      this.#isFocusPending = event.key === 'ArrowDown' && Boolean(this.#menu.hidden);
      if (this.#isFocusPending) this.#open();
      else if (moveSuggestionFocus(event)) event.preventDefault();
    });
  }

  /** Makes an open menu follow a new search or filter. */
  update() {
    if (!this.#isOpen) return;
    this.#render();
    this.#query.start();
  }

  #open() {
    if (!this.#isOpen) this.#query.start();
    this.#isOpen = true;
    this.#render();
  }

  #close() {
    this.#isOpen = false;
    this.#isFocusPending = false;
    this.#query.stop();
    this.#facets = undefined;
    this.#errorMessage = '';
    this.#menu.hidden = true;
  }

  /** @param {string} filter */
  #apply(filter) {
    const field = this.#field;
    field.value = expandDateShorthand(filter);
    field.defaultValue = field.value;
    this.actions.setFilter(field.value.trim());
    this.#render();
  }

  #render() {
    if (!this.#isOpen || !this.#module || !(this.#facets || this.#errorMessage) || !$('#filter-error').hidden) return;
    this.#module.showFacets(this.#menu, this.#facets ?? [], this.#field, {
      applyFilter: (filter) => this.#apply(filter),
      setCaption: this.actions.setCaption,
      captionAttribute: this.actions.getState()?.captionAttribute,
      errorMessage: this.#errorMessage,
    });
    this.#menu.hidden = false;
    if (this.#isFocusPending) this.#menu.querySelector('button')?.focus();
    this.#isFocusPending = false;
  }
}
