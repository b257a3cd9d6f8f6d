// Mocks the count, list and get routes for a collection with a million dated images and 3,000 undated ones. Image 0 is
// the newest. The first 300,000 are one second apart, so they all fall in one month. The rest are five minutes apart.
(() => {
  const DATED_COUNT = 1e6;
  const UNDATED_COUNT = 3000;
  const BURST_COUNT = 3e5;

  const timeTaken = (i) => Date.parse('2024-12-20T00:00:00Z') - Math.min(i, BURST_COUNT) * 1e3 - Math.max(0, i - BURST_COUNT) * 3e5;
  const firstBefore = (time) => {
    let low = 0;
    let high = DATED_COUNT;
    while (low < high) {
      const middle = (low + high) >> 1;
      if (timeTaken(middle) < time) high = middle;
      else low = middle + 1;
    }
    return low;
  };

  const indexRange = (filter) => {
    const text = JSON.stringify(filter ?? '');
    const [before, since] = [/taken < ([\w:.-]+)/, /taken >= ([\w:.-]+)/].map((bound) => bound.exec(text)?.[1]);
    if (text.includes('not taken')) return [DATED_COUNT, DATED_COUNT + UNDATED_COUNT];
    return [before ? firstBefore(Date.parse(before)) : 0, since ? firstBefore(Date.parse(since)) : DATED_COUNT + (before ? 0 : UNDATED_COUNT)];
  };

  const canvas = Object.assign(document.createElement('canvas'), { width: 8, height: 6 });
  const thumbnail = canvas.toDataURL('image/jpeg').split(',')[1];
  const image = (i) => ({ id: `${i}`, attributes: {}, file_attributes: { width: 8, height: 6 } });
  const handlers = {
    count({ filter, period }) {
      const [from, to] = indexRange(filter);
      const values = [];
      for (let i = from; period && i < Math.min(to, DATED_COUNT);) {
        const start = Date.parse(new Date(timeTaken(i)).toISOString().slice(0, period === 'day' ? 10 : 7));
        const next = Math.min(to, firstBefore(start));
        values.push({ value: { time: new Date(start).toISOString() }, image_count: next - i });
        i = next;
      }
      return { image_count: to - from, attributes: { taken: { values } } };
    },
    list({ filter, page_size: size, page_token: token }) {
      const [first, end] = indexRange(filter);
      const from = Number(token ?? first);
      const images = Array.from({ length: Math.min(size, end - from) }, (_, i) => image(from + i));
      window.listedCount += images.length;
      return { images, next_page_token: from + size < end ? `${from + size}` : '' };
    },
    get: ({ ids }) => ({ images: ids.map((id) => ({ ...image(id), thumbnail })), remaining_ids: [] }),
  };

  const { fetch } = window;
  window.listedCount = 0;
  window.fetch = async (path, options) => {
    const handler = handlers[/\/(count|list|get)\b/.exec(path)?.[1]];
    return handler ? Response.json(handler(JSON.parse(options.body))) : fetch(path, options);
  };

  /** Returns the indexes of the images in the viewport, or null unless they are all loaded and consecutive. */
  window.visibleIndexes = () => {
    const inWindow = (node) => node.getBoundingClientRect().bottom > 60 && node.getBoundingClientRect().top < innerHeight;
    const rows = [...document.querySelectorAll('#timeline .row')].filter(inWindow);
    const indexes = rows.flatMap((row) => [...row.children].map(({ hit }) => Number(hit.id)));
    return rows.length && rows.every((row) => row.firstChild) && indexes.every((n, i) => n === indexes[0] + i) ? indexes : null;
  };
})();
