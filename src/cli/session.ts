import { parseText } from '../../protocols/envelope/json/json.ts'
import { MeshError } from '../../protocols/errors.ts'
import { trimList } from '../base/comma-list.ts'
import { bootstrapFile } from '../membership/bootstrap.ts'
import type { Node } from '../node/node.ts'
import { isLocked } from '../storage/folder/folder-lock.ts'
import { connectControl } from '../system/control/client.ts'
import type { Operations } from '../system/control/types.ts'
import type { Cli } from './cli.ts'
import { operationsOf } from './operations/operations.ts'
import { dataOf } from './settings/data-folder.ts'

/** A command's connection to a node: either a running node, or a temporary one that joins for this command. */
export interface Session extends AsyncDisposable {
  /** `signal` defaults to the command's. */
  call(name: string, params: unknown, signal?: AbortSignal): Promise<unknown>
  stream(name: string, params: unknown, signal?: AbortSignal): AsyncIterable<unknown>
}

export interface SessionFlags {
  data?: string
  bootstrap?: string[]
  joinTimeout?: number
}

const JOIN_TIMEOUT_MS = 10_000

/** The folder does not record how its node is run, and `phoenix start` would run it without a program's agents. */
const START_ADVICE =
  'If a program passes this folder to createNode(), start that program. Otherwise run `phoenix start` on the folder.'

/**
 * Uses the first that applies: `--bootstrap`, the node running on the data folder, PHOENIX_BOOTSTRAP. Throws
 * `ERR_STOPPED` if none applies, and `ERR_BOOTSTRAP` if no bootstrap peer answers.
 */
export async function openSession(cli: Cli, flags: SessionFlags): Promise<Session> {
  if (flags.bootstrap !== undefined) return join(cli, flags.bootstrap, flags.joinTimeout)
  const data = await dataOf(cli, flags)
  const running = await connect(cli, data)
  if (running !== undefined) return running
  const bootstrap = trimList(cli.env.PHOENIX_BOOTSTRAP ?? '')
  if (bootstrap !== '' && flags.data === undefined) return join(cli, [bootstrap], flags.joinTimeout)
  await refuseSilentNode(data)
  const message = `no node is running on the data folder ${data}. ${START_ADVICE} To use another node, pass --data or --bootstrap.`
  throw new MeshError('ERR_STOPPED', message, { details: { data } })
}

/**
 * A session for a `feature` that outlives the command or concerns one node's own state. A temporary node would answer
 * from its own empty state, so `--bootstrap` is refused and PHOENIX_BOOTSTRAP is ignored.
 */
export async function openRunningSession(cli: Cli, flags: SessionFlags, feature: string): Promise<Session> {
  if (flags.bootstrap !== undefined) {
    const message =
      `${feature} needs a node that keeps running, and --bootstrap starts a temporary one with no data. ` +
      "Use --data instead of --bootstrap, on that node's machine."
    throw new MeshError('ERR_USAGE', message)
  }
  const data = await dataOf(cli, flags)
  const running = await connect(cli, data)
  if (running !== undefined) return running
  await refuseSilentNode(data)
  const message = `${feature} needs a running node, and the data folder ${data} has none. ${START_ADVICE} To use another node, pass --data.`
  throw new MeshError('ERR_STOPPED', message, { details: { data } })
}

/** Throws `ERR_UNSUPPORTED` if a process holds a folder whose control socket does not answer. */
async function refuseSilentNode(data: string): Promise<void> {
  if (!(await isLocked(data))) return
  const message = `A process is using the data folder ${data}, but it has no control socket. Look for control-unavailable in its log.`
  throw new MeshError('ERR_UNSUPPORTED', message, { details: { data } })
}

async function connect(cli: Cli, data: string): Promise<Session | undefined> {
  const client = await connectControl(data)
  if (client === undefined) return undefined
  return {
    call: (name, params, signal = cli.signal) => client.call(name, params, signal),
    stream: (name, params, signal = cli.signal) => client.stream(name, params, signal),
    [Symbol.asyncDispose]: () => client.close()
  }
}

async function join(cli: Cli, bootstrap: string[], timeout = JOIN_TIMEOUT_MS): Promise<Session> {
  // Imported lazily: commands that use a running node start five times faster without libp2p.
  const { createNode } = await import('../node/create.ts')
  const { readJoinOptions } = await import('./settings/settings.ts')
  const node = await createNode({
    ...(await readJoinOptions(bootstrap, cli.env)),
    name: 'phoenix-command',
    listen: [],
    logger: false,
    start: false
  })
  // A node waits for a missing bootstrap file to appear. A command should fail at once.
  if (node.config.bootstrapFile !== undefined) await bootstrapFile(node.config.bootstrapFile)()
  try {
    await node.start()
    await node.ready({ peers: 1, timeout, signal: cli.signal })
  } catch (cause) {
    await node.stop({ drain: false })
    if (cli.signal.aborted || (cause as MeshError).code === 'ERR_INCOMPATIBLE') throw cause
    const attempts = (cause as MeshError).details?.attempts
    const advice = Array.isArray(attempts) ? attempts.join(' ') : 'Run phoenix doctor --bootstrap … to find the cause.'
    const message = `No peer answered within ${timeout} ms at ${bootstrap.join(', ')}. ${advice}`
    throw new MeshError('ERR_BOOTSTRAP', message, { cause, details: { bootstrap } })
  }
  return localSession(node, cli.signal)
}

export function localSession(node: Node, commandSignal: AbortSignal): Session {
  // The limit does not apply to a node's own messages.
  const operations: Operations = { ...operationsOf(node), decodedBytes: () => null }
  return {
    // A JSON round trip makes the result identical to one from the control socket.
    call: async (name, params, signal = commandSignal) =>
      parseText(JSON.stringify((await operations[name]!(params, signal)) ?? null)),
    stream: (name, params, signal = commandSignal) => operations[name]!(params, signal) as AsyncIterable<unknown>,
    [Symbol.asyncDispose]: () => node.stop()
  }
}
