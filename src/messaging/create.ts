import { IdSource } from '../../protocols/envelope/message/id.ts'
import { RUNTIME } from '../../protocols/framing/constants.ts'
import type { Limits } from '../base/limits.ts'
import { COMPRESSIONS } from '../links/create.ts'
import type { LinkTable } from '../links/link-table.ts'
import type { Distance } from '../selection/core/distance.ts'
import type { FormatRules } from '../selection/core/format.ts'
import type { FeatureContext } from '../telemetry/feature-context.ts'
import { Compressor } from './outgoing/compressor.ts'
import { DataFormats, type LinkFormat } from './outgoing/data-formats.ts'
import { MessageBuilder } from './outgoing/message-builder.ts'

interface Config {
  formats: readonly LinkFormat[]
  formatFor: FormatRules
  compression: boolean
  debug: boolean
  limits: Limits
}

interface Components extends FeatureContext {
  links: LinkTable
  distance: (peer: string) => Distance
}

/** Creates the builder that assigns ids to outgoing messages, and encodes and compresses their payloads. */
export function createMessageBuilder(config: Config, { rng, links, distance }: Components): MessageBuilder {
  const { formats, formatFor: rules, compression, debug, limits } = config
  const compressions = compression ? COMPRESSIONS : []
  const encoder = new DataFormats({ formats, compressions, runtime: RUNTIME, rules, debug })
  const ids = new IdSource(rng.bytes(8))
  return new MessageBuilder(ids, links.iteration, encoder, new Compressor(distance), limits.messageBytes)
}
