/** Prints command results and errors as text or JSON. */

import { MeshError, toRemoteShape } from '../../protocols/errors.ts'
import { escapeControls } from '../telemetry/escape.ts'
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
    this.#cli.stdout.write(this.json ? `${JSON.stringify(value ?? null)}\n` : `${text}\n`)
  }

  /** Prints a diagnostic to stderr. Suppressed by --json. */
  note(text: string): void {
    if (!this.json) this.#cli.stderr.write(`${text}\n`)
  }

  error(error: unknown): void {
    const shape = error instanceof MeshError ? error.toJSON() : toRemoteShape(error)
    const text = `${shape.code}: ${shape.message}${ADVICE[shape.code] ?? ''}`
    this.#cli.stderr.write(
      `${this.json ? JSON.stringify({ error: shape }) : text.split('\n').map(escapeControls).join('\n')}\n`
    )
  }
}

/** Formats rows as aligned columns. */
export function table(head: readonly string[], rows: readonly (readonly string[])[]): string {
  const lines = [head, ...rows]
  const widths = head.map((_, column) => Math.max(...lines.map((line) => line[column]?.length ?? 0)))
  return lines
    .map((line) =>
      line
        .map((cell, column) => cell.padEnd(widths[column] ?? 0))
        .join('  ')
        .trimEnd()
    )
    .join('\n')
}

/** Returns strings unchanged and other values as indented JSON. */
export function formatValue(value: unknown): string {
  return typeof value === 'string' ? value : JSON.stringify(value ?? null, undefined, 2)
}
