/** Formats figures for display. An undefined figure is a dash. */

import type { Preview } from '../../api.ts'

const NONE = '–'
const WHOLE = new Intl.NumberFormat('en', { maximumFractionDigits: 0 })
const PRECISE = new Intl.NumberFormat('en', { maximumSignificantDigits: 3 })
const FRACTION = new Intl.NumberFormat('en', { maximumSignificantDigits: 6 })
const CLOCK = new Intl.DateTimeFormat('en', { timeStyle: 'medium', hourCycle: 'h23' })

export function count(value: number | undefined): string {
  return value === undefined ? NONE : WHOLE.format(value)
}

/** An amount of a resource, which may be a small fraction, such as a price. */
export function amount(value: number | undefined): string {
  return value !== undefined && value < 100_000 ? FRACTION.format(value) : count(value)
}

export function plural(value: number, noun: string): string {
  return `${count(value)} ${noun}${value === 1 ? '' : 's'}`
}

export function rate(perSecond: number | undefined): string {
  if (perSecond === undefined) return NONE
  if (perSecond > 0 && perSecond < 0.095) return `${perSecond.toFixed(2)}/s`
  return `${perSecond > 0 && perSecond < 9.95 ? perSecond.toFixed(1) : count(perSecond)}/s`
}

export function duration(ms: number | undefined): string {
  if (ms === undefined) return NONE
  if (ms === 0) return '0 ms'
  if (ms < 1) return `${ms.toFixed(2)} ms`
  if (ms < 999.5) return `${PRECISE.format(ms)} ms`
  return ms < 60_000 ? `${PRECISE.format(ms / 1_000)} s` : age(ms)
}

/** A coarse duration, for ages and uptimes. */
export function age(ms: number): string {
  const seconds = Math.max(0, Math.round(ms / 1_000))
  const [minutes, hours, days] = [60, 3_600, 86_400].map((unit) => Math.floor(seconds / unit)) as [
    number,
    number,
    number
  ]
  if (minutes === 0) return `${seconds} s`
  if (hours === 0) return `${minutes} min ${seconds % 60} s`
  return days === 0 ? `${hours} h ${minutes % 60} min` : `${days} d ${hours % 24} h`
}

export function bytes(value: number | undefined): string {
  if (value === undefined) return NONE
  const power = Math.max(0, Math.min(3, Math.floor(Math.log10(value) / 3)))
  return `${PRECISE.format(Math.round(value) / 1_000 ** power)} ${['B', 'kB', 'MB', 'GB'][power]}`
}

export function byteRate(perSecond: number | undefined): string {
  return perSecond === undefined ? NONE : `${bytes(perSecond)}/s`
}

export function percent(share: number | undefined): string {
  return share === undefined ? NONE : `${count(100 * share)} %`
}

/** The local time of day. */
export function clock(at: number): string {
  return Number.isNaN(new Date(at).getTime()) ? NONE : CLOCK.format(at)
}

/** Error messages may lack the capital and the full stop that they need beside another sentence. */
export function sentence(text: string): string {
  return text.charAt(0).toUpperCase() + text.slice(1) + (/[.!?]$/.test(text) ? '' : '.')
}

export function shorten(text: string, length: number): string {
  return text.length > length ? `${text.slice(0, Math.max(1, length - 1))}…` : text
}

export function previewText({ text, cut }: Preview): string {
  return cut > 0 ? `${text}… (${count(cut)} more characters)` : text
}

export function sum<T>(items: readonly T[], of: (item: T) => number | undefined): number {
  return items.reduce((total, item) => total + (of(item) ?? 0), 0)
}

/** Whether any of the texts contains the filter, ignoring case. */
export function matches(filter: string | undefined, ...texts: (string | undefined)[]): boolean {
  return !filter || texts.some((text) => text?.toLowerCase().includes(filter.toLowerCase()))
}
