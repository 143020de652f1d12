// Versioned records in the browser's storage. The storage may be full, turned off, or shared with another version of this page.

export class Store {
  #storage;
  #version;
  #isSound;
  /** The records that the storage hasn't taken. They last as long as the page. @type {Map<string, any>} */
  unsaved = new Map();

  /**
   * @param {() => Pick<Storage, "getItem" | "setItem">} storage Even naming `localStorage` may throw.
   * @param {number} version @param {(record: any) => boolean} isSound Whether a record has the fields of this version.
   */
  constructor(storage, version, isSound) {
    this.#storage = storage;
    this.#version = version;
    this.#isSound = isSound;
  }

  /** @param {string} key */
  read(key) {
    try {
      return this.#storage().getItem(key);
    } catch {
      return null;
    }
  }

  /** Returns whether the storage has taken the text. @param {string} key @param {string} text */
  write(key, text) {
    try {
      this.#storage().setItem(key, text);
      return true;
    } catch {
      return false;
    }
  }

  /** @param {string | null} text */
  #parse(text) {
    try {
      const record = JSON.parse(text ?? "");
      return record.version === this.#version && this.#isSound(record) ? record : undefined;
    } catch {
      return undefined;
    }
  }

  /** @param {string} key */
  load(key) {
    return this.unsaved.get(key) ?? this.#parse(this.read(key));
  }

  /** Never overwrites a record that it can't read. Returns why the record won't survive a reload, if it won't. @param {string} key @param {object} record */
  save(key, record) {
    this.unsaved.set(key, record);
    const stored = this.read(key);
    if (stored !== null && this.#parse(stored) === undefined) return "another version of this page keeps its own there";
    if (!this.write(key, JSON.stringify({ version: this.#version, ...record }))) return "the browser’s storage is full or turned off";
    this.unsaved.delete(key);
    return undefined;
  }
}
