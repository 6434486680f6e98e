/** Flags, operation codes and limits of the Erlang distribution protocol. */

/** Capabilities, named as in OTP's `erl_dist_protocol`. Those beyond 32 bits came with handshake version 6. */
export const Flag = {
  published: 0x1n,
  extendedReferences: 0x4n,
  distMonitor: 0x8n,
  funTags: 0x10n,
  distMonitorName: 0x20n,
  newFunTags: 0x80n,
  extendedPidsPorts: 0x100n,
  exportPtrTag: 0x200n,
  bitBinaries: 0x400n,
  newFloats: 0x800n,
  unicodeIo: 0x1000n,
  distHdrAtomCache: 0x2000n,
  smallAtomTags: 0x4000n,
  utf8Atoms: 0x1_0000n,
  mapTag: 0x2_0000n,
  bigCreation: 0x4_0000n,
  sendSender: 0x8_0000n,
  exitPayload: 0x40_0000n,
  fragments: 0x80_0000n,
  handshake23: 0x100_0000n,
  unlinkId: 0x200_0000n,
  v4Nc: 1n << 34n,
  alias: 1n << 35n,
  mandatory25Digest: 1n << 36n
} as const

/**
 * This node's capabilities. It is hidden (see README.md) and cannot spawn or assign names, so a peer answers spawn
 * requests with `notsup` locally.
 */
export const LOCAL_FLAGS: bigint = Object.entries(Flag).reduce(
  (all, [name, flag]) => (name === 'published' ? all : all | flag),
  0n
)

/** Capabilities required of a peer. OTP 23 and later have all of them. */
export const REQUIRED_FLAGS =
  Flag.handshake23 | Flag.utf8Atoms | Flag.bigCreation | Flag.mapTag | Flag.newFloats | Flag.bitBinaries

/** The first element of a control message. */
export const Operation = {
  link: 1,
  send: 2,
  exit: 3,
  regSend: 6,
  groupLeader: 7,
  exit2: 8,
  sendTraced: 12,
  exitTraced: 13,
  regSendTraced: 16,
  exit2Traced: 18,
  monitor: 19,
  demonitor: 20,
  monitorExit: 21,
  sendSender: 22,
  sendSenderTraced: 23,
  payloadExit: 24,
  payloadExitTraced: 25,
  payloadExit2: 26,
  payloadExit2Traced: 27,
  payloadMonitorExit: 28,
  aliasSend: 33,
  aliasSendTraced: 34,
  unlinkId: 35,
  unlinkIdAck: 36
} as const

/** First byte of a message if distribution headers were not negotiated. */
export const PASS_THROUGH = 112
/** The tag that follows the version byte. */
export const Header = { normal: 68, firstFragment: 69, fragment: 70 } as const
/** An atom cache has 8 segments of 256 slots. */
export const CACHE_PLACES = 2_048

export const EPMD_PORT = 4369
/** The type of a node that `nodes()` does not list. */
export const HIDDEN_NODE = 72
/** The only version of the distribution protocol that OTP 25 and later speak. */
export const DISTRIBUTION_VERSION = 6

/** Maximum bytes of a handshake message. Names have at most 255 characters. */
export const MAX_HANDSHAKE = 2_048
/** Maximum fragmented messages being reassembled at once. */
export const MAX_SEQUENCES = 256
