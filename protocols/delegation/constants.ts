/** Signature domain and limits of delegation tokens. */

/** Domain separation prefix for signatures. */
export const DELEGATION_DOMAIN = 'phoenix-delegation:1:'

/** Maximum grants in a chain. */
export const MAX_LINKS = 4
/** Maximum token length in characters. Fits four typical grants, within the 16 KiB limit on a message's attributes. */
export const MAX_DELEGATION_LENGTH = 4_096
/** Bytes of a name, a topic or a type. */
export const MAX_NAME_BYTES = 512
