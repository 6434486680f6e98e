/** Serves the node's metrics to Prometheus at /metrics, and its health at /healthz and /readyz. */

import { MeshError } from '../../../protocols/errors.ts'
import { optionError } from '../../base/core/option-errors.ts'
import { readSecret } from '../../system/secret-file.ts'
import type { Gateway, GatewayComponents } from '../gateway.ts'
import { isToken, TOKEN } from '../listener-config.ts'
import { RefusalReporter } from '../refusal-reporter.ts'
import { type Page, PageServer, type ProbeResult } from './page-server.ts'
import type { ProcessMetrics } from './process-metrics.ts'

export interface MetricsGatewayOptions {
  host: string
  port: number
  token?: string | undefined
  tokenFile?: string | undefined
}

/** A response is cached for this multiple of its render time, which caps scraping at 10% of a core per format. */
const CACHE_FACTOR = 9

interface Answer {
  readonly page: Promise<Page>
  /** Monotonic expiry time. */
  until: number
}

export class MetricsGateway implements Gateway {
  readonly #options: MetricsGatewayOptions
  readonly #answers = new Map<string, Answer>()
  #server: PageServer | undefined
  #refusals: RefusalReporter | undefined
  #ofProcess: ProcessMetrics | undefined

  constructor(options: MetricsGatewayOptions) {
    this.#options = options
  }

  get endpoint(): string | undefined {
    return this.#server?.url
  }

  async start(components: GatewayComponents): Promise<void> {
    const { host, port } = this.#options
    const token = await this.#token()
    // Imported lazily, so that nodes without this gateway start faster.
    const { expose, typeFor } = await import('./exposition.ts')
    const ofProcess = (await import('./process-metrics.ts')).watchProcess()
    const refusals = new RefusalReporter(components, 'metrics')
    const server = new PageServer(
      { gate: components.gate, host, port, path: '/metrics', token },
      {
        page: (accept) => {
          const type = typeFor(accept)
          return this.#answer(components, type, () => expose(components.metrics(), ofProcess, type))
        },
        probe: (path) => probe(path, components),
        refused: (address, error) => refusals.note(address, error)
      }
    )
    this.#refusals = refusals
    try {
      await server.start()
    } catch (cause) {
      ofProcess.release()
      const message = `${LISTEN}: cannot listen on ${host}:${port}: ${(cause as Error).message}`
      throw new MeshError('ERR_LISTEN', message, { cause, details: { key: LISTEN } })
    }
    this.#server = server
    this.#ofProcess = ofProcess
  }

  async #token(): Promise<string | undefined> {
    const { token, tokenFile } = this.#options
    if (tokenFile === undefined) return token
    const secret = await readSecret(tokenFile, TOKEN_FILE)
    if (isToken(secret)) return secret
    throw optionError(TOKEN_FILE, `${tokenFile} ${TOKEN}`)
  }

  /** Returns the cached response for a content type, or renders a new one. */
  #answer({ clock }: GatewayComponents, type: string, render: () => Promise<string>): Promise<Page> {
    const began = clock.monotonic()
    const last = this.#answers.get(type)
    if (last !== undefined && began < last.until) return last.page
    const answer: Answer = { page: render().then((body) => ({ type, body })), until: Number.POSITIVE_INFINITY }
    this.#answers.set(type, answer)
    const made = (): void => {
      const now = clock.monotonic()
      answer.until = now + CACHE_FACTOR * (now - began)
    }
    answer.page.then(made, made)
    return answer.page
  }

  async stop(): Promise<void> {
    this.#ofProcess?.release()
    await this.#server?.stop()
    this.#refusals?.stop()
  }
}

async function probe(path: string, components: GatewayComponents): Promise<ProbeResult | undefined> {
  if (path === '/healthz') return { ok: true, text: 'ok' }
  if (path !== '/readyz') return undefined
  const text = await components.readiness()
  return { ok: text === 'ready', text }
}

const LISTEN = 'observability.listen'
const TOKEN_FILE = 'observability.tokenFile'
