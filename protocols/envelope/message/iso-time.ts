/** Converts between epoch milliseconds and RFC 3339 timestamps. */

const DIGITS = Array.from({ length: 1_000 }, (_, n) => `${n}`.padStart(3, '0'))

let lastMs = -1
let lastText = ''
let lastSecond = -1
let toTheSecond = ''

/** Formats a time as RFC 3339 with ms. Caches the last result and its seconds prefix, since messages come in bursts. */
export function isoTime(ms: number): string {
  if (ms === lastMs) return lastText
  const second = Math.floor(ms / 1_000)
  const fraction = DIGITS[ms - second * 1_000]
  if (second === lastSecond && fraction !== undefined) lastText = `${toTheSecond}${fraction}Z`
  else {
    lastText = new Date(ms).toISOString()
    toTheSecond = lastText.slice(0, -4)
    lastSecond = fraction === undefined ? -1 : second
  }
  lastMs = ms
  return lastText
}

/** Whether `text` is the last result of `isoTime`, and so needs no validation. */
export function isLastTime(text: string): boolean {
  return text === lastText
}

/** Parses a time to ms since the epoch. */
export function msOf(text: string): number {
  return text === lastText ? lastMs : Date.parse(text)
}
