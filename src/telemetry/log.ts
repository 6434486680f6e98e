/** The logger interface, with JSON and text implementations. */

import { Console } from 'node:console'
import { createRequire } from 'node:module'
import type * as Pino from 'pino'
import { propertyOf, toRemoteShape } from '../../protocols/errors.ts'
import { escapeControls } from './escape.ts'

/** In order of severity. */
export const LOG_LEVELS = ['debug', 'info', 'warn', 'error', 'silent'] as const
export type LogLevel = (typeof LOG_LEVELS)[number]

/** The part of pino's interface that a node uses. `console` also fits. */
export interface Logger {
  debug(fields: Record<string, unknown>, message: string): void
  info(fields: Record<string, unknown>, message: string): void
  warn(fields: Record<string, unknown>, message: string): void
  error(fields: Record<string, unknown>, message: string): void
}

export interface SerializedError {
  type: string
  code: string
  message: string
  stack: string | undefined
  cause: SerializedError | undefined
}

const MAX_CAUSES = 4
const MAX_TEXT_LENGTH = 8_192

/** Converts any thrown value to plain data. Other properties are omitted: HTTP clients keep credentials in them. */
export function serializeError(error: unknown, depth = 0): SerializedError {
  const { name, code, message } = toRemoteShape(error)
  const stack = propertyOf(error, 'stack')
  const cause = depth < MAX_CAUSES ? propertyOf(error, 'cause') : undefined
  return {
    type: name,
    code,
    message: truncate(message),
    stack: typeof stack === 'string' ? truncate(stack) : undefined,
    cause: cause === undefined ? undefined : serializeError(cause, depth + 1)
  }
}

/** Cuts the middle out of a long text, so that a stack keeps its frames. */
export function truncate(text: string): string {
  if (text.length <= MAX_TEXT_LENGTH) return text
  return `${text.slice(0, MAX_TEXT_LENGTH / 2)}…${text.slice(-MAX_TEXT_LENGTH / 2)}`
}

/** Writes one JSON object per line. */
export function jsonLogger(stream: NodeJS.WritableStream): Logger {
  // Loaded here, because the default log is text.
  const require = createRequire(import.meta.url)
  const { pino }: typeof Pino = require('pino')
  const print = printer(stream)
  return pino(
    { level: 'debug', base: null, serializers: { err: (error: unknown) => serializeError(error) } },
    { write: (line) => print(escapeControls(line.trimEnd())) }
  )
}

/** Writes one line per entry. A stack follows indented, so an error's text cannot pass for another entry. */
export function textLogger(stream: NodeJS.WritableStream, prefix = ''): Logger {
  const print = printer(stream)
  const method = (label: string) => (fields: Record<string, unknown>, message: string) => {
    const stack = fields.err === undefined ? [] : stackLines(serializeError(fields.err))
    print([prefix + label + message, ...stack].map(escapeControls).join('\n    '))
  }
  return { debug: method('debug: '), info: method(''), warn: method('warning: '), error: method('error: ') }
}

function stackLines(error: SerializedError): string[] {
  const lines = error.stack?.split('\n') ?? []
  for (let { cause } = error; cause !== undefined; cause = cause.cause) {
    lines.push(...`Caused by: ${cause.stack ?? cause.message}`.split('\n'))
  }
  return lines
}

/** `Console` ignores write errors, so a closed pipe does not crash the node. */
function printer(stream: NodeJS.WritableStream): (text: string) => void {
  const output = new Console(stream)
  return (text) => output.log(text)
}
