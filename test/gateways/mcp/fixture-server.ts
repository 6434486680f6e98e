/** An MCP server for tests. Hosted under the name `test`, it has everything that the conformance suite calls. */

import { setTimeout as sleep } from 'node:timers/promises'
import {
  type CallToolResult,
  type ContentBlock,
  completable,
  McpServer,
  ResourceTemplate,
  type ServerContext
} from '@modelcontextprotocol/server'
import { serveStdio } from '@modelcontextprotocol/server/stdio'
import { z } from 'zod'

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
let added = 0

async function report({ mcpReq }: ServerContext, progress: number): Promise<void> {
  const progressToken = mcpReq._meta?.progressToken
  if (progressToken === undefined) return
  await mcpReq.notify({ method: 'notifications/progress', params: { progressToken, progress, total: 100 } })
}

export function fixtureServer(): McpServer {
  const server = new McpServer({ name: 'fixture', version: '1.0.0' })
  const tools: Record<string, (context: ServerContext) => CallToolResult | Promise<CallToolResult>> = {
    simple_text: () => result(text('simple')),
    logging_tool: () => result(text('done')),
    streaming_elicitation: () => result(text('done')),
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
      server.registerTool(`added${++added}`, described, () => result(text('new')))
      return result(text('done'))
    },
    trigger_prompt_change: () => {
      server.registerPrompt(`added${++added}`, described, () => messages(text('new')))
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
  for (const [name, run] of Object.entries(tools)) server.registerTool(name, described, run)
  const repeatable = { ...described, annotations: { idempotentHint: true }, inputSchema: z.object({ pid: z.number() }) }
  server.registerTool('crash_if', repeatable, ({ pid }) =>
    pid === process.pid ? process.exit(1) : result(text('alive'))
  )

  const readText = ({ href }: URL) => ({
    contents: [{ uri: href, mimeType: 'text/plain', text: `content of ${href}` }]
  })
  server.registerResource('text', 'test://static-text', described, readText)
  server.registerResource(
    'template',
    new ResourceTemplate('test://template/{id}/data', { list: undefined }),
    described,
    readText
  )
  server.registerResource('binary', 'test://static-binary', described, ({ href }) => ({
    contents: [{ uri: href, mimeType: 'image/png', blob: data }]
  }))

  server.registerPrompt('simple_prompt', described, () => messages(text('simple')))
  server.registerPrompt('prompt_with_image', described, () => messages(image, text('Describe it')))
  server.registerPrompt(
    'prompt_with_arguments',
    {
      ...described,
      argsSchema: z.object({ arg1: completable(z.string(), (value) => [`${value}is`]), arg2: z.string() })
    },
    ({ arg1, arg2 }) => messages(text(`${arg1} and ${arg2}`))
  )
  server.registerPrompt(
    'prompt_with_embedded_resource',
    { ...described, argsSchema: z.object({ resourceUri: z.string() }) },
    ({ resourceUri }) => messages(embedded(resourceUri))
  )
  return server
}

if (import.meta.main) serveStdio(fixtureServer, { legacy: process.argv.includes('--2026-only') ? 'reject' : 'serve' })
