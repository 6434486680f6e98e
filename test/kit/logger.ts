import type { Logger } from '../../src/index.ts'

interface Entry {
  level: keyof Logger
  fields: Record<string, unknown>
  message: string
}

/** A logger, and a function that lists what it was given of one event kind. */
export function recordingLogger(): { logger: Logger; entries: (kind: string) => Entry[] } {
  const all: Entry[] = []
  const method = (level: keyof Logger) => (fields: Entry['fields'], message: string) =>
    void all.push({ level, fields, message })
  return {
    logger: { debug: method('debug'), info: method('info'), warn: method('warn'), error: method('error') },
    entries: (kind) => all.filter(({ fields }) => fields.kind === kind)
  }
}
