// Answers the page's counts, lists and gets as if its collection had a million pictures with dates, and 3,000 without.
// Picture 0 is the newest. The first 300,000 are a second apart, so that one month has them all; the others five minutes.
(() => {
  const [DATED, UNDATED, BURST] = [1e6, 3000, 3e5];
  const timeOf = (i) => Date.parse('2024-12-20T00:00:00Z') - Math.min(i, BURST) * 1e3 - Math.max(0, i - BURST) * 3e5;
  const firstBefore = (time) => {
    let [low, high] = [0, DATED];
    while (low < high) {
      const middle = (low + high) >> 1;
      if (timeOf(middle) < time) high = middle;
      else low = middle + 1;
    }
    return low;
  };
  const rangeOf = (filter) => {
    const text = JSON.stringify(filter ?? '');
    const [before, since] = [/taken < ([\w:.-]+)/, /taken >= ([\w:.-]+)/].map((bound) => bound.exec(text)?.[1]);
    if (text.includes('not taken')) return [DATED, DATED + UNDATED];
    return [before ? firstBefore(Date.parse(before)) : 0, since ? firstBefore(Date.parse(since)) : DATED + (before ? 0 : UNDATED)];
  };
  const canvas = Object.assign(document.createElement('canvas'), { width: 8, height: 6 });
  const thumbnail = canvas.toDataURL('image/jpeg').split(',')[1];
  const image = (i) => ({ id: `${i}`, attributes: {}, file_attributes: { width: 8, height: 6 } });
  const answers = {
    count({ filter, period }) {
      const [from, to] = rangeOf(filter);
      const values = [];
      for (let i = from; period && i < Math.min(to, DATED);) {
        const start = Date.parse(new Date(timeOf(i)).toISOString().slice(0, period === 'day' ? 10 : 7));
        const next = Math.min(to, firstBefore(start));
        values.push({ value: { time: new Date(start).toISOString() }, image_count: next - i });
        i = next;
      }
      return { image_count: to - from, attributes: { taken: { values } } };
    },
    list({ filter, page_size: size, page_token: token }) {
      const [first, end] = rangeOf(filter);
      const from = Number(token ?? first);
      const images = Array.from({ length: Math.min(size, end - from) }, (_, i) => image(from + i));
      window.listed += images.length;
      return { images, next_page_token: from + size < end ? `${from + size}` : '' };
    },
    get: ({ ids }) => ({ images: ids.map((id) => ({ ...image(id), thumbnail })), remaining_ids: [] }),
  };
  const { fetch } = window;
  window.listed = 0;
  window.fetch = async (path, options) => {
    const answer = answers[/\/(count|list|get)\b/.exec(path)?.[1]];
    return answer ? Response.json(answer(JSON.parse(options.body))) : fetch(path, options);
  };
  /** The numbers of the pictures in the window, if these have no gap; else null. */
  window.seen = () => {
    const inWindow = (node) => node.getBoundingClientRect().bottom > 60 && node.getBoundingClientRect().top < innerHeight;
    const rows = [...document.querySelectorAll('#timeline .row')].filter(inWindow);
    const numbers = rows.flatMap((row) => [...row.children].map(({ hit }) => Number(hit.id)));
    return rows.length && rows.every((row) => row.firstChild) && numbers.every((n, i) => n === numbers[0] + i) ? numbers : null;
  };
})();
