import assert from 'node:assert/strict'
import { until } from '../kit/until.ts'
import { RpcClient, TOKENS } from './a2a/kit.ts'
import { Scope, urlOf } from './mcp/kit.ts'
import { legacyClient } from './mcp/tasks/kit.ts'

describe('a gateway that stops with local tasks [slow]', () => {
  for (const isFinished of [false, true]) {
    it(isFinished ? 'resolves if they finish during the drain' : 'rejects if they outlast the drain', async () => {
      await using scope = new Scope()
      const transports = { http2: { listen: '127.0.0.1:0', tokens: TOKENS } }
      const node = await scope.node({ transports, mcp: { expose: ['worker'] }, a2a: { expose: ['worker'] } })
      const calls: ((result: number) => void)[] = []
      await node.agent('worker', { handle: { wait: () => new Promise((resolve) => calls.push(resolve)) } })
      await (await legacyClient(scope, urlOf(node), TOKENS.alice)).start('worker_wait')
      await new RpcClient(new URL('/a2a/worker', urlOf(node)).href).send('go', {}, { returnImmediately: true })
      await until('both calls', () => calls.length === 2)
      const stopped = node.stop({ timeout: isFinished ? 10_000 : 200 })
      if (isFinished) for (const finish of calls) finish(1)
      const abandoned = { code: 'ERR_ABANDONED', message: /2 gateway tasks.*'replicated'/, details: { tasks: 2 } }
      await (isFinished ? stopped : assert.rejects(stopped, abandoned))
    })
  }
})
