/** Parses durations, sizes and booleans. Each parser returns undefined for text that is invalid or ambiguous. */

/** Milliseconds, or a number with a unit, such as `'5s'` or `'7d'`. */
export type Duration = number | `${number}${'ms' | 's' | 'm' | 'h' | 'd' | 'w'}`
/** Bytes, or a number with a unit, such as `'16MiB'` (powers of 1,024) or `'16MB'` (powers of 1,000). */
export type Size = number | `${number}${'B' | 'kB' | `${'K' | 'M' | 'G' | 'T'}${'B' | 'iB'}`}`

const TIME_UNITS: readonly [names: RegExp, ms: number][] = [
  [/^(ms|msecs?|milliseconds?)$/i, 1],
  [/^(s|secs?|seconds?)$/i, 1_000],
  [/^(m|mins?|minutes?)$/i, 60_000],
  [/^(h|hrs?|hours?)$/i, 3_600_000],
  [/^(d|days?)$/i, 86_400_000],
  [/^(w|weeks?)$/i, 604_800_000]
]

/** Parses `90s`, `1.5 hours` or `1h30m` into milliseconds. `1M` is rejected because it could mean a month. */
export function parseDuration(text: string): number | undefined {
  if (!/^(\d+(\.\d+)?\s*[a-z]+\s*)+$/i.test(text.trim())) return undefined
  let total = 0
  for (const [, amount, unit] of text.matchAll(/([\d.]+)\s*([a-z]+)/gi)) {
    const ms = TIME_UNITS.find(([names]) => names.test(unit!))?.[1]
    if (ms === undefined || unit === 'M') return undefined
    total += Number(amount) * ms
  }
  // 1.1 * 3,600,000 is not whole in floating point.
  const rounded = Number(total.toPrecision(15))
  return Number.isSafeInteger(rounded) ? rounded : undefined
}

/** Parses `16MiB`, `16Mi` or `1.5 GB` into bytes. `16M` is rejected because Docker and Kubernetes disagree on it. */
export function parseSize(text: string): number | undefined {
  const [, amount, prefix = '-', suffix] =
    /^(\d+(?:\.\d+)?)\s*(?:b|bytes?|([kmgt])(b|ib?))$/.exec(text.trim().toLowerCase()) ?? []
  const bytes = Math.round(Number(amount) * (suffix === 'b' ? 1_000 : 1_024) ** '-kmgt'.indexOf(prefix))
  return Number.isSafeInteger(bytes) ? bytes : undefined
}

export function formatSize(bytes: number): string {
  return bytes < 2 ** 20 ? `${Math.ceil(bytes / 1024)} KiB` : `${(bytes / 2 ** 20).toFixed(1)} MiB`
}

/** Parses `1500`, `10_000`, `0.5` or `1e6`. A comma is rejected because it could be a decimal mark. */
export function parseNumber(text: string): number | undefined {
  const valid = /^[-+]?(\d+(_\d+)*(\.\d+)?|\.\d+)(e[-+]?\d+)?$/i.test(text.trim())
  return valid ? Number(text.replaceAll('_', '')) : undefined
}

export function parseBoolean(text: string): boolean | undefined {
  if (/^(true|yes|on|1)$/i.test(text.trim())) return true
  return /^(false|no|off|0)$/i.test(text.trim()) ? false : undefined
}
