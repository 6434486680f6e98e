/** Prints command results and errors as text or JSON, with control characters escaped. */

import { toPlainText } from '../../protocols/envelope/json/json.ts'
import { lower } from '../../protocols/envelope/values/tags.ts'
import { TYPED_ARRAY_KEY } from '../../protocols/envelope/values/typed-arrays.ts'
import { MeshError, toRemoteShape } from '../../protocols/errors.ts'
import { escapeControls } from '../telemetry/escape.ts'
import { withoutTickets } from '../telemetry/ticket-text.ts'
import type { Cli } from './cli.ts'

/** CLI-specific hints appended to error messages, by code. */
const ADVICE: Readonly<Record<string, string>> = {
  ERR_NO_HANDLER: ' (set the type with --type)'
}

export class Output {
  readonly json: boolean
  readonly #cli: Cli

  constructor(cli: Cli, { json = false }: { json?: boolean }) {
    this.#cli = cli
    this.json = json
  }

  /** Prints a result, or one item of a stream, to stdout. */
  value(value: unknown, text: string): void {
    this.#cli.stdout.write(`${this.json ? escapeControls(JSON.stringify(value ?? null)) : escapeLines(text)}\n`)
  }

  /** Like `value`, but also escapes line breaks, so that one item cannot pass for several. */
  line(value: unknown, text: string): void {
    this.value(value, escapeControls(text))
  }

  /** Prints a reply's data. Text that is piped or redirected is the command's product, and is written unchanged. */
  reply(message: { data: unknown }): void {
    const { stdout } = this.#cli
    const isTerminal = 'isTTY' in stdout && stdout.isTTY === true
    if (this.json || isTerminal || typeof message.data !== 'string') this.value(message, formatValue(message.data))
    else stdout.write(`${message.data}\n`)
  }

  /** Prints a diagnostic to stderr. Suppressed by --json. */
  note(text: string): void {
    if (!this.json) this.#cli.stderr.write(`${escapeLines(text)}\n`)
  }

  error(error: unknown): void {
    const shape = error instanceof MeshError ? error.toJSON() : toRemoteShape(error)
    const text = `${shape.code}: ${shape.message}${ADVICE[shape.code] ?? ''}`
    const shown = this.json
      ? escapeControls(JSON.stringify({ error: shape }))
      : escapeLines(text).replaceAll('\n', '\n  ')
    // An error may quote a misplaced argument.
    this.#cli.stderr.write(`${withoutTickets(shown)}\n`)
  }
}

/** Keeps line breaks and tabs. */
function escapeLines(text: string): string {
  return text.replaceAll('\r\n', '\n').replace(/[^\n\t]+/g, escapeControls)
}

/** Formats rows as aligned columns. */
export function table(head: readonly string[], rows: readonly (readonly string[])[]): string {
  const lines = [head, ...rows].map((row) => row.map(escapeControls))
  const widths = head.map((_, column) => lines.reduce((widest, line) => Math.max(widest, line[column]?.length ?? 0), 0))
  return lines
    .map((line) =>
      line
        .map((cell, column) => cell.padEnd(widths[column] ?? 0))
        .join('  ')
        .trimEnd()
    )
    .join('\n')
}

/** Returns strings unchanged and other values as JSON. With `indent` 0, the JSON takes one line. */
export function formatValue(value: unknown, indent = 2): string {
  return typeof value === 'string' ? value : formatJson(value, indent)
}

/** Formats tagged JSON for people: bigints as digits and typed arrays as lists. */
export function formatJson(value: unknown, indent = 0): string {
  return toPlainText(withNumbers(value), indent)
}

function withNumbers(value: unknown): unknown {
  if (typeof value !== 'object' || value === null) return value
  if (Array.isArray(value)) return value.map(withNumbers)
  const entries = Object.entries(value)
  if (entries.length === 1 && ('$bigint' in value || TYPED_ARRAY_KEY in value)) return lower(structuredClone(value))
  return Object.fromEntries(entries.map(([key, member]) => [key, withNumbers(member)]))
}
