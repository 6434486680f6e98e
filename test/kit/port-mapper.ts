/** Starts a private epmd for nodes that are given its `env`, which isolates parallel tests. */

import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { PortMapper } from '../../src/gateways/erlang/port-mapper.ts'
import { until } from './until.ts'

interface TestMapper extends AsyncDisposable {
  readonly port: number
  readonly env: { ERL_EPMD_PORT: string }
  /** The port of a registered node. */
  portOf(name: string): Promise<number | undefined>
}

export async function startPortMapper(): Promise<TestMapper> {
  for (;;) {
    // Stay below the ephemeral range, which outgoing connections use.
    const port = 20_000 + Math.floor(Math.random() * 12_000)
    const child = spawn('epmd', ['-port', String(port), '-address', '127.0.0.1'], { stdio: 'ignore' })
    const exit = once(child, 'exit')
    const mapper = new PortMapper(port)
    const answers = () => mapper.names().then(Boolean, () => false)
    await until('the port mapper', async () => child.exitCode !== null || (await answers()))
    // Another process has taken the port.
    if (child.exitCode !== null) continue
    return {
      port,
      env: { ERL_EPMD_PORT: String(port) },
      portOf: (name) => mapper.port('127.0.0.1', name),
      async [Symbol.asyncDispose]() {
        child.kill('SIGKILL')
        await exit
      }
    }
  }
}
