/** An MCP server for tests. Hosted under the name `test`, it has everything that the conformance suite calls. */

import { setTimeout as sleep } from 'node:timers/promises'
import {
  type CallToolResult,
  type ContentBlock,
  completable,
  fromJsonSchema,
  McpServer,
  ResourceTemplate,
  type ServerContext,
  type ServerNotifier
} from '@modelcontextprotocol/server'
import { serveStdio } from '@modelcontextprotocol/server/stdio'
import { z } from 'zod'
import { registerInputFixtures, requestState } from './fixture-input.ts'

/** The suite checks that these keywords reach the client. */
export const RICH_SCHEMA = {
  $schema: 'https://json-schema.org/draft/2020-12/schema',
  type: 'object',
  $defs: { address: { $anchor: 'addressDef', type: 'object' } },
  properties: { address: { $ref: '#/$defs/address' } },
  allOf: [{ anyOf: [{ required: ['phone'] }, { required: ['email'] }] }],
  if: { required: ['address'] },
  // biome-ignore lint/suspicious/noThenProperty: a JSON Schema keyword
  then: { required: ['phone'] },
  else: { required: ['email'] },
  additionalProperties: false
}
const WATCHED = 'test://watched-resource'

const data = Buffer.from('binary content').toString('base64')
const image: ContentBlock = { type: 'image', mimeType: 'image/png', data }
const text = (value: string): ContentBlock => ({ type: 'text', text: value })
const embedded = (uri: string): ContentBlock => ({
  type: 'resource',
  resource: { uri, mimeType: 'text/plain', text: 'embedded' }
})
const result = (...content: ContentBlock[]): CallToolResult => ({ content })
const messages = (...blocks: ContentBlock[]) => ({
  messages: blocks.map((content) => ({ role: 'user' as const, content }))
})
const described = { description: 'A fixture' }

let cancelled = 0
let addedTools = 0
let addedPrompts = 0

async function report({ mcpReq }: ServerContext, progress: number): Promise<void> {
  const progressToken = mcpReq._meta?.progressToken
  if (progressToken === undefined) return
  await mcpReq.notify({ method: 'notifications/progress', params: { progressToken, progress, total: 100 } })
}

async function logSteps({ mcpReq }: ServerContext): Promise<CallToolResult> {
  for (const step of ['started', 'working', 'finished']) await mcpReq.log('info', step)
  return result(text('done'))
}

export function fixtureServer(): McpServer {
  return createFixture('')
}

/** A server that answers only one HTTP request announces changes through the `notifier` of its handler. */
export function createFixture(prefix: string, notifier?: ServerNotifier): McpServer {
  const server = new McpServer(
    { name: 'fixture', version: '1.0.0' },
    { capabilities: { logging: {}, resources: { subscribe: true } }, requestState }
  )
  const subscribed = new Set<string>()
  const addTool = (n: number) => server.registerTool(`${prefix}added${n}`, described, () => result(text('new')))
  const addPrompt = (n: number) => server.registerPrompt(`${prefix}added${n}`, described, () => messages(text('new')))
  const tools: Record<string, (context: ServerContext) => CallToolResult | Promise<CallToolResult>> = {
    simple_text: () => result(text('simple')),
    logging_tool: logSteps,
    tool_with_logging: logSteps,
    reconnection: () => result(text('done')),
    image_content: () => result(image),
    audio_content: () => result({ type: 'audio', mimeType: 'audio/wav', data }),
    embedded_resource: () => result(embedded('test://embedded-resource')),
    multiple_content_types: () => result(text('mixed'), image, embedded('test://mixed-content-resource')),
    error_handling: () => ({ ...result(text('failed on purpose')), isError: true }),
    tool_with_progress: async (context) => {
      for (const progress of [0, 50, 100]) await report(context, progress).then(() => sleep(50))
      return result(text('done'))
    },
    trigger_tool_change: () => {
      addTool(++addedTools)
      notifier?.toolsChanged()
      return result(text('done'))
    },
    trigger_prompt_change: () => {
      addPrompt(++addedPrompts)
      notifier?.promptsChanged()
      return result(text('done'))
    },
    trigger_resource_update: async ({ mcpReq }) => {
      // On a 2026 connection the SDK tracks the subscriptions.
      if (notifier !== undefined) notifier.resourceUpdated(WATCHED)
      else if (subscribed.has(WATCHED) || mcpReq.envelope) await server.server.sendResourceUpdated({ uri: WATCHED })
      return result(text('done'))
    },
    hang: async (context) => {
      context.mcpReq.signal.addEventListener('abort', () => cancelled++)
      await report(context, 1)
      return new Promise(() => {})
    },
    crash: () => process.exit(1),
    state: ({ mcpReq }) => {
      const variables = Object.keys(process.env).filter((name) => name.startsWith('FIXTURE_'))
      return {
        content: [],
        structuredContent: { pid: process.pid, cancelled, variables, traceparent: mcpReq._meta?.traceparent }
      }
    }
  }
  for (const [name, run] of Object.entries(tools)) server.registerTool(prefix + name, described, run)
  const repeatable = { ...described, annotations: { idempotentHint: true }, inputSchema: z.object({ pid: z.number() }) }
  server.registerTool(`${prefix}crash_if`, repeatable, ({ pid }) =>
    pid === process.pid ? process.exit(1) : result(text('alive'))
  )
  const routed = z.object({ region: z.string().meta({ 'x-mcp-header': 'Region' }) })
  server.registerTool(`${prefix}custom_header`, { ...described, inputSchema: routed }, ({ region }) =>
    result(text(region))
  )
  const rich = { ...described, inputSchema: fromJsonSchema(RICH_SCHEMA) }
  if (prefix !== '') server.registerTool('json_schema_2020_12_tool', rich, () => result(text('done')))

  const readText = ({ href }: URL) => ({
    contents: [{ uri: href, mimeType: 'text/plain', text: `content of ${href}` }]
  })
  server.registerResource('text', 'test://static-text', described, readText)
  server.registerResource('watched', WATCHED, described, readText)
  server.server.setRequestHandler('resources/subscribe', ({ params }) => {
    subscribed.add(params.uri)
    return {}
  })
  server.server.setRequestHandler('resources/unsubscribe', ({ params }) => {
    subscribed.delete(params.uri)
    return {}
  })
  server.registerResource(
    'template',
    new ResourceTemplate('test://template/{id}/data', { list: undefined }),
    described,
    readText
  )
  server.registerResource('binary', 'test://static-binary', described, ({ href }) => ({
    contents: [{ uri: href, mimeType: 'image/png', blob: data }]
  }))

  server.registerPrompt(`${prefix}simple_prompt`, described, () => messages(text('simple')))
  server.registerPrompt(`${prefix}prompt_with_image`, described, () => messages(image, text('Describe it')))
  server.registerPrompt(
    `${prefix}prompt_with_arguments`,
    {
      ...described,
      argsSchema: z.object({ arg1: completable(z.string(), (value) => [`${value}is`]), arg2: z.string() })
    },
    ({ arg1, arg2 }) => messages(text(`${arg1} and ${arg2}`))
  )
  server.registerPrompt(
    `${prefix}prompt_with_embedded_resource`,
    { ...described, argsSchema: z.object({ resourceUri: z.string() }) },
    ({ resourceUri }) => messages(embedded(resourceUri))
  )
  registerInputFixtures(server, prefix)
  for (let n = 1; n <= addedTools; n++) addTool(n)
  for (let n = 1; n <= addedPrompts; n++) addPrompt(n)
  return server
}

if (import.meta.main) serveStdio(fixtureServer, { legacy: process.argv.includes('--2026-only') ? 'reject' : 'serve' })
