import * as v from 'valibot'
import { whole } from '../../base/config-schema.ts'
import type { Duration } from '../../base/units.ts'
import { exposeSchema } from '../expose.ts'

/** Options under `a2a`: the bridge to the Agent2Agent protocol. */
export interface A2aOptions {
  /** Agent names or patterns to serve under `/a2a/<name>` on the HTTP listener. Default: none. */
  expose?: readonly string[] | undefined
  /** Remote A2A agents by mesh name: a base or card URL, optionally with a bearer token. */
  agents?: Readonly<Record<string, string | { url: string; token?: string | undefined }>> | undefined
  /** `'replicated'` keeps tasks as replicated jobs, so that any gateway can serve them. Default `'local'`. */
  tasks?: 'local' | 'replicated' | undefined
  /** How many local tasks the node keeps. Default 1,000. */
  maxTasks?: number | undefined
  /** How long a task may run, and how long it is kept after its last status change. Default one day. */
  taskTtl?: Duration | undefined
}

const URL_RULE = 'must be an http or https URL without credentials'
const TOKEN_RULE = 'must be a string of printable characters without spaces'

const url = v.pipe(
  v.string(URL_RULE),
  v.check((text) => /^https?:\/\/[^/@]+(\/|$)/.test(text) && URL.canParse(text), URL_RULE)
)
const remote = v.lazy((given) =>
  typeof given === 'string'
    ? url
    : v.strictObject(
        { url, token: v.optional(v.pipe(v.string(TOKEN_RULE), v.regex(/^[\x21-\x7e]+$/, TOKEN_RULE))) },
        'must be a URL or { url, token }'
      )
)
const name = v.pipe(v.string(), v.regex(/^\P{Cc}{1,255}$/u, 'must be named like an agent'))

export const a2a = v.strictObject(
  {
    expose: v.optional(exposeSchema, []),
    agents: v.optional(v.record(name, remote, 'must be an object of URLs by agent name'), {}),
    tasks: v.optional(v.picklist(['local', 'replicated'], 'must be "local" or "replicated"'), 'local'),
    maxTasks: v.optional(whole('tasks', 1, 100_000), 1_000),
    taskTtl: v.optional(whole('milliseconds', 1, 2 ** 40), 86_400_000)
  },
  'must be an object'
)

/** The validated options, with defaults. */
export type A2aConfig = v.InferOutput<typeof a2a>
