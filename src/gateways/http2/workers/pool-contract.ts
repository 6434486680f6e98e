/** Follows the contract that the other instances of an agent enforce. */

import type { StandardSchemaV1 } from '@standard-schema/spec'
import type { JsonSchema } from '../../../../protocols/discovery/messages.ts'
import { describeThrown } from '../../../../protocols/errors.ts'
import type { BoundedMap } from '../../../base/core/collections/bounded-map.ts'
import type { Timer } from '../../../base/ports.ts'
import type { GatewayComponents } from '../../gateway.ts'

const RETRY_MS = 1_000

type Components = Pick<GatewayComponents, 'clock' | 'discovery' | 'emit'>

/** The input of one message type. */
interface Input {
  /** Identifies an advertised schema, so that it is compiled and reported only once. */
  readonly json?: string
  validator(): StandardSchemaV1 | undefined
}

/** The validated inputs of a contract, by message type. */
type Inputs = ReadonlyMap<string, Input>

/** The last known contract of each agent. It outlives the agent's pools. */
export type KnownContracts = BoundedMap<string, Inputs>

/**
 * A cache of the input validators of one agent's pool.
 *
 * Invariants: it is not ready while an announced contract is being fetched, or if none could ever be fetched. A known
 * contract is replaced only by another one.
 */
export class PoolContract {
  readonly #components: Components
  readonly #name: string
  readonly #known: KnownContracts
  readonly #onReady: () => void
  readonly #unsubscribe: () => void
  #inputs: Inputs | undefined
  #revision = -1
  /** The instances that announce a contract. An instance never changes its contract. */
  #instances = ''
  #ready: boolean
  #loading = false
  #stale = false
  #reported = false
  #retry: Timer | undefined
  #closed = false

  constructor(components: Components, name: string, known: KnownContracts, onReady: () => void) {
    const { discovery } = components
    this.#components = components
    this.#name = name
    this.#known = known
    this.#onReady = onReady
    this.#inputs = known.get(name)
    this.#ready = !discovery.crowded
    const refresh = (): void => {
      this.#checkInstances()
      if (this.#instances !== '' || discovery.crowded) void this.#load()
    }
    this.#unsubscribe = discovery.onChange(refresh)
    refresh()
  }

  /** Whether an assignment may start. It notices a new instance at once, before discovery reports the change. */
  isReady(): boolean {
    this.#checkInstances()
    return this.#ready
  }

  validatorOf(type: string): StandardSchemaV1 | undefined {
    return this.#inputs?.get(type)?.validator()
  }

  close(): void {
    this.#closed = true
    this.#retry?.cancel()
    this.#unsubscribe()
  }

  #checkInstances(): void {
    const { discovery } = this.#components
    if (this.#revision === discovery.revision) return
    this.#revision = discovery.revision
    const ids = discovery.instancesWithContract(this.#name).map(({ peer, instance }) => `${peer}/${instance}`)
    const instances = ids.sort().join()
    if (instances === this.#instances) return
    this.#instances = instances
    this.#ready = false
    this.#reported = false
    void this.#load()
  }

  /** Runs one lookup at a time, and repeats it if there was a change meanwhile. */
  async #load(): Promise<void> {
    if (this.#closed) return
    this.#stale = this.#loading
    if (this.#loading) return
    this.#loading = true
    this.#retry?.cancel()
    const instances = this.#instances
    let problem = 'Check that it answers, and that its access rules let this node host the agent.'
    const inputs = await this.#fetch().catch((error: unknown) => {
      problem = describeThrown(error)
    })
    if (inputs) {
      this.#inputs = inputs
      this.#known.touch(this.#name, inputs)
    }
    this.#checkInstances()
    this.#loading = false
    if (this.#closed) return
    const isMissing = !inputs && instances !== ''
    if (instances === this.#instances) {
      this.#ready = !isMissing || this.#inputs !== undefined
      if (!this.#ready) this.#reportMissing(problem)
    }
    if (this.#stale) void this.#load()
    else if (isMissing) this.#retry = this.#components.clock.after(RETRY_MS, () => void this.#load())
    if (this.#ready) this.#onReady()
  }

  #reportMissing(problem: string): void {
    if (this.#reported) return
    this.#reported = true
    const { discovery, emit } = this.#components
    const message = `The HTTP workers of "${this.#name}" get no jobs until the node supplies its contract. ${problem}`
    for (const peer of new Set(discovery.instancesWithContract(this.#name).map(({ peer }) => peer))) {
      emit({ kind: 'discovery-failed', peer, message })
    }
  }

  /** Returns undefined if no instance has supplied a contract. */
  async #fetch(): Promise<Inputs | undefined> {
    const { discovery } = this.#components
    const local = [...discovery.catalog.contractsOf(this.#name).values()]
    const remote = await discovery.declaredElsewhere(this.#name)
    if (local.length + remote.length === 0) return undefined
    const inputs = new Map<string, Input>()
    for (const [type, validator] of local.flatMap(({ handle, receive }) => [...handle, ...receive])) {
      if (!inputs.has(type)) inputs.set(type, { validator: () => validator })
    }
    for (const { type, input, validated } of remote) {
      if (validated && !inputs.has(type)) inputs.set(type, await this.#advertised(type, input))
    }
    return inputs
  }

  /** The schema is compiled when the first assignment of its type arrives. */
  async #advertised(type: string, schema: JsonSchema | undefined): Promise<Input> {
    const json = JSON.stringify(schema ?? null)
    const known = this.#inputs?.get(type)
    if (known?.json === json) return known
    const { schemaValidator } = await import('./schema-validator.ts')
    const { emit } = this.#components
    const agent = this.#name
    const compile = (): StandardSchemaV1 | undefined => {
      let problem = 'its validator exports no JSON Schema'
      try {
        if (schema !== undefined) return schemaValidator(schema)
      } catch (error) {
        problem = `its JSON Schema cannot be compiled (${describeThrown(error)})`
      }
      const message =
        `The HTTP workers of "${agent}" get type "${type}" without validation, because ${problem}. ` +
        'Use a validator that exports a schema, or register the contract on this node.'
      emit({ kind: 'input-unvalidated', agent, type, message })
      return undefined
    }
    let compiled: { validator: StandardSchemaV1 | undefined } | undefined
    return { json, validator: () => (compiled ??= { validator: compile() }).validator }
  }
}
