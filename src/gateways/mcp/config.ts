/** The `mcp` option. Every node loads this file, so it must not import the MCP SDK. */

import * as v from 'valibot'
import { propertyOf } from '../../../protocols/errors.ts'
import { flag, MAX_TIMER, whole } from '../../base/config-schema.ts'
import type { Duration } from '../../base/units.ts'
import { exposeSchema } from '../expose.ts'

/** Options of the Model Context Protocol bridge. */
export interface McpOptions {
  /** The agents to serve at `/mcp` on the HTTP listener, as names or patterns. Default: none. */
  expose?: readonly string[] | undefined
  /** MCP servers to host, by agent name. The shape is that of `mcpServers` in MCP clients' configuration files. */
  servers?: Readonly<Record<string, McpCommandServer | McpUrlServer>> | undefined
  /** Where the clients' tasks are kept. `'replicated'` needs a control plane, and lets any gateway serve them. Default `'local'`. */
  tasks?: 'local' | 'replicated' | undefined
}

/** How the callers of a hosted MCP server use it. */
export interface McpSessionOptions {
  /** Gives each authenticated caller, or each of its MCP clients, its own session or process on one host. Default `'shared'`. */
  sessions?: 'shared' | 'per-caller' | 'per-client' | undefined
  /** The most sessions of callers on this node. Default 32 for a command, and 1,024 for a URL. */
  maxSessions?: number | undefined
  /** Ends a caller's session after this long without a call or subscription, in ms. Default 30 minutes. */
  sessionIdleTimeout?: Duration | undefined
  /** Passes clients' roots to the server, so every caller may choose folders on the host. Default false. */
  trustRoots?: boolean | undefined
  /** What the node tells the server that its client supports. Default: all four. Roots need `trustRoots`. */
  clientCapabilities?: readonly ('elicitation' | 'sampling' | 'roots' | 'apps')[] | undefined
}

/** An MCP server that the node runs as a child process and talks to over stdio. */
export interface McpCommandServer extends McpSessionOptions {
  type?: 'stdio' | undefined
  /** The program to run. No shell is used. */
  command: string
  args?: readonly string[] | undefined
  /** Additional variables. The child inherits only basic ones, such as `HOME` and `PATH`. */
  env?: Readonly<Record<string, string>> | undefined
  /** The working directory. Default: the node's. */
  cwd?: string | undefined
  /** Skips this server. Default false. */
  disabled?: boolean | undefined
}

/** An MCP server that the node reaches over HTTP. */
export interface McpUrlServer extends McpSessionOptions {
  /** `'sse'` selects the older HTTP+SSE transport. Default: Streamable HTTP, and HTTP+SSE if that is refused. */
  type?: 'http' | 'streamable-http' | 'streamableHttp' | 'sse' | undefined
  url: string
  /** Sent with every request, for example `Authorization`. */
  headers?: Readonly<Record<string, string>> | undefined
  /** Skips this server. Default false. */
  disabled?: boolean | undefined
}

export const SESSION_MODES = ['shared', 'per-caller', 'per-client'] as const

const SERVER = 'must be given: a server is an object with "command" or "url"'
const CAPABILITIES = 'must be a list of elicitation, sampling, roots and apps'
const PER_CALLER = "needs sessions: 'per-caller' or 'per-client' to use maxSessions or sessionIdleTimeout"
const HTTP_URL = 'must be an http or https URL without a user name or password'

const text = v.pipe(v.string('must be a string'), v.excludes('\0', 'must not contain a NUL character'))
const nonEmpty = v.pipe(text, v.nonEmpty('must not be empty'))
const disabled = v.optional(flag)

/** Keys that only concern the MCP client whose file was copied. A key that restricts tools is never ignored. */
const CLIENT_KEYS = ['alwaysAllow', 'autoApprove', 'description', 'timeout', 'transport', 'transportType', 'trust']
const ignored = Object.fromEntries(CLIENT_KEYS.map((key) => [key, v.optional(v.unknown())])) as Record<never, never>

const sessionEntries = {
  sessions: v.optional(v.picklist(SESSION_MODES, "must be 'shared', 'per-caller' or 'per-client'")),
  maxSessions: v.optional(whole('sessions', 1, 100_000)),
  sessionIdleTimeout: v.optional(whole('milliseconds', 1, MAX_TIMER)),
  trustRoots: v.optional(flag),
  clientCapabilities: v.optional(
    v.array(v.picklist(['elicitation', 'sampling', 'roots', 'apps'], CAPABILITIES), CAPABILITIES)
  )
}

const commandServer = v.strictObject(
  {
    type: v.optional(v.literal('stdio', 'must be "stdio" for a server with a command')),
    command: nonEmpty,
    args: v.optional(v.array(text, 'must be a list of strings')),
    env: v.optional(v.record(nonEmpty, text, 'must map variable names to strings')),
    cwd: v.optional(nonEmpty),
    disabled,
    ...sessionEntries,
    ...ignored
  },
  SERVER
)

const headers = v.record(
  v.pipe(v.string(), v.regex(/^[\w!#$%&'*+.^`|~-]+$/, 'must be a valid header name')),
  v.pipe(text, v.regex(/^[\t -~]*$/, 'must be one line of ASCII text')),
  'must map header names to strings'
)

const url = v.pipe(v.string(HTTP_URL), v.check(isHttpUrl, HTTP_URL))
const urlEntries = {
  type: v.optional(
    v.picklist(['http', 'streamable-http', 'streamableHttp', 'sse'], 'must be http, streamable-http or sse')
  ),
  headers: v.optional(headers),
  disabled,
  ...sessionEntries,
  ...ignored
}

/** By the name of the URL's key, which differs among clients. */
const URL_SERVERS = {
  url: v.strictObject({ url, ...urlEntries }, SERVER),
  serverUrl: v.pipe(
    v.strictObject({ serverUrl: url, ...urlEntries }, SERVER),
    v.transform(({ serverUrl, ...rest }) => ({ url: serverUrl, ...rest }))
  ),
  httpUrl: v.pipe(
    v.strictObject({ httpUrl: url, ...urlEntries }, SERVER),
    v.transform(({ httpUrl, ...rest }) => ({ url: httpUrl, ...rest }))
  )
}

const server = v.lazy(
  (given) => Object.entries(URL_SERVERS).find(([key]) => propertyOf(given, key) !== undefined)?.[1] ?? commandServer
)
const agentName = v.pipe(v.string(), v.regex(/^\P{Cc}{1,64}$/u, 'must have a name of 1 to 64 characters on one line'))

export const mcp = v.strictObject(
  {
    expose: v.optional(exposeSchema),
    tasks: v.optional(v.picklist(['local', 'replicated'], "must be 'local' or 'replicated'"), 'local'),
    servers: v.optional(
      v.record(agentName, v.pipe(server, v.check(hasValidSessions, PER_CALLER)), 'must map agent names to servers')
    )
  },
  'must be an object'
)

function hasValidSessions(given: v.InferOutput<typeof server>): boolean {
  return (given.sessions ?? 'shared') !== 'shared' || !(given.maxSessions || given.sessionIdleTimeout)
}

function isHttpUrl(given: string): boolean {
  const url = URL.parse(given)
  return url !== null && /^https?:$/.test(url.protocol) && url.username === '' && url.password === ''
}
