/** `phoenix start`: runs a node with a control socket, and drains it on SIGINT or SIGTERM. */

import { type Command, Option } from 'commander'
import { MeshError } from '../../../protocols/errors.ts'
import { enableCollectorPacing } from '../../base/collector-pacing.ts'
import { shellWord } from '../../base/shell-word.ts'
import type { Node } from '../../node/node.ts'
import { type ModuleAgents, registerAgents } from '../agents-module.ts'
import type { Cli, Register } from '../cli.ts'
import { collect, duration, withJson } from '../options.ts'
import { Output, table } from '../output.ts'
import { openControlSocket } from '../serve.ts'
import type { NodeFlags } from '../settings/flags.ts'
import type { Settings } from '../settings/layers.ts'
import type { CommandSettings } from '../settings/settings.ts'

export interface StartFlags extends NodeFlags {
  config?: string
  drainTimeout: number
  printConfig?: boolean
  json?: boolean
}

/** Fits within the 30 s that Kubernetes allows between SIGTERM and SIGKILL. */
const DRAIN_TIMEOUT_MS = 25_000

export const start: Register = (program, cli) => {
  withStartFlags(program.command('start').description('Run a node until Ctrl-C'))
    .addHelpText('after', EXAMPLES)
    .action((flags: StartFlags) => startNode(cli, flags))
}

export function withStartFlags(command: Command): Command {
  return withNodeFlags(command)
    .addOption(
      new Option(
        '--drain-timeout <ms>',
        'how long running handlers may take after SIGTERM or Ctrl-C, such as 90000 or 90s'
      )
        .argParser(duration)
        .default(DRAIN_TIMEOUT_MS, '25s')
    )
    .option('--log-level <level>', 'debug, info (default), warn, error or silent')
    .option('--print-config', 'print each setting and its source, then exit')
}

export async function startNode(cli: Cli, flags: StartFlags, command?: CommandSettings): Promise<void> {
  const output = new Output(cli, flags)
  const { readSettings } = await import('../settings/settings.ts')
  const { unknown, skipped, ...settings } = await readSettings(flags, cli.env, command)
  for (const variable of unknown) output.note(`${variable} is not a known setting and is ignored`)
  if (skipped.length > 0) output.note(`ignoring ${skipped.join(', ')} in ./phoenix.yaml; pass --config to use them`)
  if (flags.printConfig) printConfig(output, settings)
  else await run(cli, output, settings, flags.drainTimeout)
}

/** Adds the node configuration flags that `start` and `doctor` share. */
export function withNodeFlags(command: Command): Command {
  return withJson(command)
    .option('--listen <address>', 'where to listen, as host:port, a ws:// URL or a multiaddr; repeatable', collect)
    .option('--announce <address>', 'where peers can dial this node, if not at --listen; repeatable', collect)
    .option('--bootstrap <address>', 'peers to join through, as a,b,c or a file of addresses; repeatable', collect)
    .option('--create-mesh', 'start a mesh that admits only hosts with a ticket from phoenix invite')
    .option('--join <ticket>', 'join such a mesh; later starts with the same folder need no ticket')
    .option('--http <host:port>', 'serve HTTP clients, for example on 127.0.0.1:8080')
    .option('--data <folder>', 'the folder for the identity, stored data and control socket (./data)')
    .option('--no-data', 'use no disk: a new identity at each start, and no control socket')
    .option('--name <name>', 'a display name for the node')
    .option('--region <region>', "the node's region")
    .option('--zone <zone>', "the node's zone within its region")
    .option('--agents <module>', 'a TypeScript or JavaScript module that exports agents by name')
    .option('--no-agents', 'load no agents module, even if the settings name one')
    .option('--expect-voters <count>', 'form the control plane with this many nodes, or stand by for it')
    .option('--voter <peerId>', 'a voter of the control plane, the same list on every node; repeatable', collect)
    .option('--config <file>', 'a YAML or JSON settings file (./phoenix.yaml if it exists)')
    .option('--debug', "log the node's decisions")
}

/** Time that the agents module's default export gets to register agents before the node is reported as running. */
const REGISTRATION_WAIT_MS = 2_000

async function run(
  cli: Cli,
  output: Output,
  { options, config, agents }: Settings,
  drainTimeout: number
): Promise<void> {
  await using control =
    config.dataDir === undefined ? undefined : await openControlSocket(config.dataDir, config.limits.decodedBytes)
  const { createLoadingNode } = await import('../../node/create.ts')
  const { jsonLogger, textLogger } = await import('../../telemetry/log.ts')
  const logger = config.logger ?? (output.json || config.debug ? jsonLogger : textLogger)(cli.stderr)
  const logLevel = config.logLevel ?? (config.debug ? 'debug' : 'info')
  enableCollectorPacing()
  let loading = true
  // A new host may wait a minute for the issuer, and a signal must end that wait.
  const start = config.join === undefined
  await using node = await createLoadingNode({ ...options, logger, logLevel, start }, () => loading)
  const interrupted = new Promise<void>((resolve) => {
    if (cli.signal.aborted) resolve()
    cli.signal.addEventListener('abort', () => resolve(), { once: true })
  })
  await Promise.race([node.start(), interrupted])
  if (node.state === 'starting') return
  const refused = incompatibility(node)
  // A coordinated agent may wait for the control plane indefinitely.
  const registered = agents === undefined ? NO_AGENTS : registerAgents(node, agents)
  const { names, running } = await Promise.race([registered, interrupted.then(() => NO_AGENTS), refused])
  const displaced = displacement(node)
  await Promise.race([
    running,
    interrupted,
    new Promise((resolve) => setTimeout(resolve, REGISTRATION_WAIT_MS).unref())
  ])
  loading = false
  control?.answer(node)
  announce(output, node, names)
  const finished = announceLateAgents(output, node, running)
  const error = await Promise.race([interrupted, finished.then(() => interrupted), displaced, refused])
  if (error !== undefined) throw error
  output.note(`stopping: running handlers have up to ${drainTimeout / 1_000} s; a second signal stops at once`)
  await node.stop({ drain: true, timeout: drainTimeout })
}

/** Resolves once the node has stopped, with an error if it gave way to another copy with its identity. */
async function displacement(node: Node): Promise<MeshError | undefined> {
  let error: MeshError | undefined
  for await (const event of node.events()) {
    if (event.kind === 'duplicate-identity' && event.action === 'stopping')
      error = new MeshError('ERR_IDENTITY', event.message)
  }
  return error
}

/** Rejects if the node cannot join because its mesh has another protocol level, and otherwise never settles. */
function incompatibility(node: Node): Promise<never> {
  return new Promise((_, reject) => {
    node.ready().catch((error: MeshError) => error.code === 'ERR_INCOMPATIBLE' && reject(error))
  })
}

const NO_AGENTS: ModuleAgents = { names: [], running: Promise.resolve() }

function announce(output: Output, node: Node, agents: string[]): void {
  const { name, config, endpoints } = node
  const peerId = node.peerId.toString()
  const multiaddrs = node.multiaddrs.map(String)
  const verb = config.announce?.length ? 'announcing' : 'listening on'
  const hosted = hostedAgents(node)
  const lines = [`node ${name}, PeerId ${peerId}`, ...multiaddrs.map((address) => `${verb} ${address}`)]
  if (multiaddrs.length === 0) lines.push('not listening: this node only dials')
  for (const endpoint of endpoints) lines.push(`serving ${endpoint}`)
  if (hosted.length > 0) lines.push(`agents: ${[...new Set([...agents, ...hosted])].join(', ')}`)
  if (config.dataDir !== undefined) lines.push(`talk to it: phoenix peers --data ${shellWord(config.dataDir)}`)
  output.value(
    { peerId, name, multiaddrs, endpoints, agents, dataDir: config.dataDir, pid: process.pid },
    lines.join('\n')
  )
}

/** A default export that first waits for the voters, as `jobs.limit()` does, may register its agents after `announce()`. */
async function announceLateAgents(output: Output, node: Node, running: Promise<unknown>): Promise<void> {
  const announced = hostedAgents(node)
  await running
  const hosted = hostedAgents(node)
  if (hosted.some((name) => !announced.includes(name))) output.note(`agents: ${[...new Set(hosted)].join(', ')}`)
}

function hostedAgents(node: Node): string[] {
  return node.agents().flatMap((agent) => (agent.local && !agent.name.startsWith('phoenix.') ? [agent.name] : []))
}

function printConfig(output: Output, { origins }: Settings): void {
  const rows = Array.from(origins, ([key, { value, source }]) => [key, JSON.stringify(value) ?? '-', source])
  output.value(Object.fromEntries(origins), table(['KEY', 'VALUE', 'FROM'], rows))
}

const EXAMPLES = `
Examples:
  $ phoenix start --create-mesh --listen 0.0.0.0:4001
  $ phoenix start --name laptop --join TICKET
  $ phoenix start --listen /ip4/0.0.0.0/tcp/4001 --name first
  $ phoenix start --bootstrap /ip4/192.0.2.5/tcp/4001/p2p/12D3KooW… --agents ./agents.ts
  $ PHOENIX_LIMITS_MESSAGE_BYTES=1048576 phoenix start --print-config

The module of --agents:
  export const planner = { handle: { 'plan.make': async (message, ctx) => ({ plan: message.data }) } }
  export const log = { receive: (message) => console.log(message.data) }
  export default async (node) => { await node.agent('watcher') }

Precedence: flags, then PHOENIX_* variables, then the file, then defaults. The file takes the options of createNode,
plus agents. A variable is the option path in upper case: PHOENIX_LIMITS_MESSAGE_BYTES, PHOENIX_DATA.`
