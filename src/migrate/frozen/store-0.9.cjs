// The store of release 0.9, which alone can apply the command logs of releases 0.1 to 0.9. Never edit this file.
//
// It was generated in a checkout of commit 958272f12 by
//   esbuild --bundle --platform=node --format=cjs --target=node26 --main-fields=module,main --loader=ts --legal-comments=inline
// from this input:
//   export { editSnapshot, StoreMachine } from './src/control/store/core/machine.js';
//   export { clusterLevel, nextLevel } from './src/control/store/core/level.js';
//
// It contains croner, ipaddr.js, re2js and zod in the versions of that commit, all under the MIT licence.
var __create = Object.create;
var __defProp = Object.defineProperty;
var __getOwnPropDesc = Object.getOwnPropertyDescriptor;
var __getOwnPropNames = Object.getOwnPropertyNames;
var __getProtoOf = Object.getPrototypeOf;
var __hasOwnProp = Object.prototype.hasOwnProperty;
var __commonJS = (cb, mod) => function __require() {
  try {
    return mod || (0, cb[__getOwnPropNames(cb)[0]])((mod = { exports: {} }).exports, mod), mod.exports;
  } catch (e) {
    throw mod = 0, e;
  }
};
var __export = (target, all) => {
  for (var name in all)
    __defProp(target, name, { get: all[name], enumerable: true });
};
var __copyProps = (to, from, except, desc) => {
  if (from && typeof from === "object" || typeof from === "function") {
    for (let key of __getOwnPropNames(from))
      if (!__hasOwnProp.call(to, key) && key !== except)
        __defProp(to, key, { get: () => from[key], enumerable: !(desc = __getOwnPropDesc(from, key)) || desc.enumerable });
  }
  return to;
};
var __toESM = (mod, isNodeMode, target) => (target = mod != null ? __create(__getProtoOf(mod)) : {}, __copyProps(
  // If the importer is in node compatibility mode or this is not an ESM
  // file that has been converted to a CommonJS file using a Babel-
  // compatible transform (i.e. "__esModule" has not been set), then set
  // "default" to the CommonJS "module.exports" for node compatibility.
  isNodeMode || !mod || !mod.__esModule ? __defProp(target, "default", { value: mod, enumerable: true }) : target,
  mod
));
var __toCommonJS = (mod) => __copyProps(__defProp({}, "__esModule", { value: true }), mod);

// node_modules/ipaddr.js/lib/ipaddr.js
var require_ipaddr = __commonJS({
  "node_modules/ipaddr.js/lib/ipaddr.js"(exports2, module2) {
    (function(root) {
      "use strict";
      const ipv4Part = "(0?\\d+|0x[a-f0-9]+)";
      const ipv4Regexes = {
        fourOctet: new RegExp(`^${ipv4Part}\\.${ipv4Part}\\.${ipv4Part}\\.${ipv4Part}$`, "i"),
        threeOctet: new RegExp(`^${ipv4Part}\\.${ipv4Part}\\.${ipv4Part}$`, "i"),
        twoOctet: new RegExp(`^${ipv4Part}\\.${ipv4Part}$`, "i"),
        longValue: new RegExp(`^${ipv4Part}$`, "i")
      };
      const octalRegex = new RegExp(`^0[0-7]+$`, "i");
      const hexRegex = new RegExp(`^0x[a-f0-9]+$`, "i");
      const zoneIndex = "%[0-9a-z]{1,}";
      const ipv6Part = "(?:[0-9a-f]+::?)+";
      const ipv6Regexes = {
        zoneIndex: new RegExp(zoneIndex, "i"),
        "native": new RegExp(`^(::)?(${ipv6Part})?([0-9a-f]+)?(::)?(${zoneIndex})?$`, "i"),
        deprecatedTransitional: new RegExp(`^(?:::)(${ipv4Part}\\.${ipv4Part}\\.${ipv4Part}\\.${ipv4Part}(${zoneIndex})?)$`, "i"),
        transitional: new RegExp(`^((?:${ipv6Part})|(?:::)(?:${ipv6Part})?)${ipv4Part}\\.${ipv4Part}\\.${ipv4Part}\\.${ipv4Part}(${zoneIndex})?$`, "i")
      };
      function expandIPv6(string3, parts) {
        if (string3.indexOf("::") !== string3.lastIndexOf("::")) {
          return null;
        }
        let colonCount = 0;
        let lastColon = -1;
        let zoneId = (string3.match(ipv6Regexes.zoneIndex) || [])[0];
        let replacement, replacementCount;
        if (zoneId) {
          zoneId = zoneId.substring(1);
          string3 = string3.replace(/%.+$/, "");
        }
        while ((lastColon = string3.indexOf(":", lastColon + 1)) >= 0) {
          colonCount++;
        }
        if (string3.substr(0, 2) === "::") {
          colonCount--;
        }
        if (string3.substr(-2, 2) === "::") {
          colonCount--;
        }
        if (colonCount >= parts) {
          return null;
        }
        replacementCount = parts - colonCount;
        replacement = ":";
        while (replacementCount--) {
          replacement += "0:";
        }
        string3 = string3.replace("::", replacement);
        if (string3[0] === ":") {
          string3 = string3.slice(1);
        }
        if (string3[string3.length - 1] === ":") {
          string3 = string3.slice(0, -1);
        }
        parts = (function() {
          const ref = string3.split(":");
          const results = [];
          for (let i = 0; i < ref.length; i++) {
            results.push(ref[i].length > 4 ? NaN : parseInt(ref[i], 16));
          }
          return results;
        })();
        return {
          parts,
          zoneId
        };
      }
      function matchCIDR(first, second, partSize, cidrBits) {
        if (first.length !== second.length) {
          throw new Error("ipaddr: cannot match CIDR for objects with different lengths");
        }
        let part = 0;
        let shift;
        while (cidrBits > 0) {
          shift = partSize - cidrBits;
          if (shift < 0) {
            shift = 0;
          }
          if (first[part] >> shift !== second[part] >> shift) {
            return false;
          }
          cidrBits -= partSize;
          part += 1;
        }
        return true;
      }
      function parseIntAuto(string3) {
        if (hexRegex.test(string3)) {
          return parseInt(string3, 16);
        }
        if (string3[0] === "0" && !isNaN(parseInt(string3[1], 10))) {
          if (octalRegex.test(string3)) {
            return parseInt(string3, 8);
          }
          throw new Error(`ipaddr: cannot parse ${string3} as octal`);
        }
        return parseInt(string3, 10);
      }
      function padPart(part, length) {
        while (part.length < length) {
          part = `0${part}`;
        }
        return part;
      }
      const ipaddr9 = {};
      ipaddr9.IPv4 = (function() {
        function IPv4(octets) {
          if (octets.length !== 4) {
            throw new Error("ipaddr: ipv4 octet count should be 4");
          }
          let i, octet;
          for (i = 0; i < octets.length; i++) {
            octet = octets[i];
            if (!(0 <= octet && octet <= 255)) {
              throw new Error("ipaddr: ipv4 octet should fit in 8 bits");
            }
          }
          this.octets = octets;
        }
        IPv4.prototype.SpecialRanges = {
          unspecified: [[new IPv4([0, 0, 0, 0]), 8]],
          broadcast: [[new IPv4([255, 255, 255, 255]), 32]],
          // RFC3171
          multicast: [[new IPv4([224, 0, 0, 0]), 4]],
          // RFC3927
          linkLocal: [[new IPv4([169, 254, 0, 0]), 16]],
          // RFC5735
          loopback: [[new IPv4([127, 0, 0, 0]), 8]],
          // RFC6598
          carrierGradeNat: [[new IPv4([100, 64, 0, 0]), 10]],
          // RFC1918
          "private": [
            [new IPv4([10, 0, 0, 0]), 8],
            [new IPv4([172, 16, 0, 0]), 12],
            [new IPv4([192, 168, 0, 0]), 16]
          ],
          // Reserved and testing-only ranges; RFCs 5735, 5737, 2544, 1700
          reserved: [
            [new IPv4([192, 0, 0, 0]), 24],
            [new IPv4([192, 0, 2, 0]), 24],
            [new IPv4([192, 88, 99, 0]), 24],
            [new IPv4([198, 18, 0, 0]), 15],
            [new IPv4([198, 51, 100, 0]), 24],
            [new IPv4([203, 0, 113, 0]), 24],
            [new IPv4([240, 0, 0, 0]), 4]
          ],
          // RFC7534, RFC7535
          as112: [
            [new IPv4([192, 175, 48, 0]), 24],
            [new IPv4([192, 31, 196, 0]), 24]
          ],
          // RFC7450
          amt: [
            [new IPv4([192, 52, 193, 0]), 24]
          ]
        };
        IPv4.prototype.kind = function() {
          return "ipv4";
        };
        IPv4.prototype.match = function(other, cidrRange) {
          let ref;
          if (cidrRange === void 0) {
            ref = other;
            other = ref[0];
            cidrRange = ref[1];
          }
          if (other.kind() !== "ipv4") {
            throw new Error("ipaddr: cannot match ipv4 address with non-ipv4 one");
          }
          return matchCIDR(this.octets, other.octets, 8, cidrRange);
        };
        IPv4.prototype.prefixLengthFromSubnetMask = function() {
          let cidr = 0;
          let stop = false;
          const zerotable = {
            0: 8,
            128: 7,
            192: 6,
            224: 5,
            240: 4,
            248: 3,
            252: 2,
            254: 1,
            255: 0
          };
          let i, octet, zeros;
          for (i = 3; i >= 0; i -= 1) {
            octet = this.octets[i];
            if (octet in zerotable) {
              zeros = zerotable[octet];
              if (stop && zeros !== 0) {
                return null;
              }
              if (zeros !== 8) {
                stop = true;
              }
              cidr += zeros;
            } else {
              return null;
            }
          }
          return 32 - cidr;
        };
        IPv4.prototype.range = function() {
          return ipaddr9.subnetMatch(this, this.SpecialRanges);
        };
        IPv4.prototype.toByteArray = function() {
          return this.octets.slice(0);
        };
        IPv4.prototype.toIPv4MappedAddress = function() {
          return ipaddr9.IPv6.parse(`::ffff:${this.toString()}`);
        };
        IPv4.prototype.toNormalizedString = function() {
          return this.toString();
        };
        IPv4.prototype.toString = function() {
          return this.octets.join(".");
        };
        return IPv4;
      })();
      ipaddr9.IPv4.broadcastAddressFromCIDR = function(string3) {
        try {
          const cidr = this.parseCIDR(string3);
          const ipInterfaceOctets = cidr[0].toByteArray();
          const subnetMaskOctets = this.subnetMaskFromPrefixLength(cidr[1]).toByteArray();
          const octets = [];
          let i = 0;
          while (i < 4) {
            octets.push(parseInt(ipInterfaceOctets[i], 10) | parseInt(subnetMaskOctets[i], 10) ^ 255);
            i++;
          }
          return new this(octets);
        } catch (e) {
          throw new Error("ipaddr: the address does not have IPv4 CIDR format", { cause: e });
        }
      };
      ipaddr9.IPv4.isIPv4 = function(string3) {
        return this.parser(string3) !== null;
      };
      ipaddr9.IPv4.isValid = function(string3) {
        try {
          new this(this.parser(string3));
          return true;
        } catch {
          return false;
        }
      };
      ipaddr9.IPv4.isValidCIDR = function(string3) {
        try {
          this.parseCIDR(string3);
          return true;
        } catch {
          return false;
        }
      };
      ipaddr9.IPv4.isValidFourPartDecimal = function(string3) {
        if (ipaddr9.IPv4.isValid(string3) && string3.match(/^(0|[1-9]\d*)(\.(0|[1-9]\d*)){3}$/)) {
          return true;
        } else {
          return false;
        }
      };
      ipaddr9.IPv4.isValidCIDRFourPartDecimal = function(string3) {
        const match = string3.match(/^(.+)\/(\d+)$/);
        if (!ipaddr9.IPv4.isValidCIDR(string3) || !match) {
          return false;
        }
        return ipaddr9.IPv4.isValidFourPartDecimal(match[1]);
      };
      ipaddr9.IPv4.networkAddressFromCIDR = function(string3) {
        let cidr, i, ipInterfaceOctets, octets, subnetMaskOctets;
        try {
          cidr = this.parseCIDR(string3);
          ipInterfaceOctets = cidr[0].toByteArray();
          subnetMaskOctets = this.subnetMaskFromPrefixLength(cidr[1]).toByteArray();
          octets = [];
          i = 0;
          while (i < 4) {
            octets.push(parseInt(ipInterfaceOctets[i], 10) & parseInt(subnetMaskOctets[i], 10));
            i++;
          }
          return new this(octets);
        } catch (e) {
          throw new Error("ipaddr: the address does not have IPv4 CIDR format", { cause: e });
        }
      };
      ipaddr9.IPv4.parse = function(string3) {
        const parts = this.parser(string3);
        if (parts === null) {
          throw new Error("ipaddr: string is not formatted like an IPv4 Address");
        }
        return new this(parts);
      };
      ipaddr9.IPv4.parseCIDR = function(string3) {
        let match;
        if (match = string3.match(/^(.+)\/(\d+)$/)) {
          const maskLength = parseInt(match[2]);
          if (maskLength >= 0 && maskLength <= 32) {
            const parsed2 = [this.parse(match[1]), maskLength];
            Object.defineProperty(parsed2, "toString", {
              value: function() {
                return this.join("/");
              }
            });
            return parsed2;
          }
        }
        throw new Error("ipaddr: string is not formatted like an IPv4 CIDR range");
      };
      ipaddr9.IPv4.parser = function(string3) {
        let match, part, value;
        if (match = string3.match(ipv4Regexes.fourOctet)) {
          return (function() {
            const ref = match.slice(1, 6);
            const results = [];
            for (let i = 0; i < ref.length; i++) {
              part = ref[i];
              results.push(parseIntAuto(part));
            }
            return results;
          })();
        } else if (match = string3.match(ipv4Regexes.longValue)) {
          value = parseIntAuto(match[1]);
          if (value > 4294967295 || value < 0) {
            throw new Error("ipaddr: address outside defined range");
          }
          return (function() {
            const results = [];
            let shift;
            for (shift = 0; shift <= 24; shift += 8) {
              results.push(value >> shift & 255);
            }
            return results;
          })().reverse();
        } else if (match = string3.match(ipv4Regexes.twoOctet)) {
          return (function() {
            const ref = match.slice(1, 4);
            const results = [];
            value = parseIntAuto(ref[1]);
            if (value > 16777215 || value < 0) {
              throw new Error("ipaddr: address outside defined range");
            }
            results.push(parseIntAuto(ref[0]));
            results.push(value >> 16 & 255);
            results.push(value >> 8 & 255);
            results.push(value & 255);
            return results;
          })();
        } else if (match = string3.match(ipv4Regexes.threeOctet)) {
          return (function() {
            const ref = match.slice(1, 5);
            const results = [];
            value = parseIntAuto(ref[2]);
            if (value > 65535 || value < 0) {
              throw new Error("ipaddr: address outside defined range");
            }
            results.push(parseIntAuto(ref[0]));
            results.push(parseIntAuto(ref[1]));
            results.push(value >> 8 & 255);
            results.push(value & 255);
            return results;
          })();
        } else {
          return null;
        }
      };
      ipaddr9.IPv4.subnetMaskFromPrefixLength = function(prefix) {
        prefix = parseInt(prefix);
        if (Number.isNaN(prefix) || prefix < 0 || prefix > 32) {
          throw new Error("ipaddr: invalid IPv4 prefix length");
        }
        const octets = [0, 0, 0, 0];
        let j2 = 0;
        const filledOctetCount = Math.floor(prefix / 8);
        while (j2 < filledOctetCount) {
          octets[j2] = 255;
          j2++;
        }
        if (filledOctetCount < 4) {
          octets[filledOctetCount] = Math.pow(2, prefix % 8) - 1 << 8 - prefix % 8;
        }
        return new this(octets);
      };
      ipaddr9.IPv6 = (function() {
        function IPv6(parts, zoneId) {
          let i, part;
          if (parts.length === 16) {
            this.parts = [];
            for (i = 0; i <= 14; i += 2) {
              this.parts.push(parts[i] << 8 | parts[i + 1]);
            }
          } else if (parts.length === 8) {
            this.parts = parts;
          } else {
            throw new Error("ipaddr: ipv6 part count should be 8 or 16");
          }
          for (i = 0; i < this.parts.length; i++) {
            part = this.parts[i];
            if (!(0 <= part && part <= 65535)) {
              throw new Error("ipaddr: ipv6 part should fit in 16 bits");
            }
          }
          if (zoneId) {
            this.zoneId = zoneId;
          }
        }
        IPv6.prototype.SpecialRanges = {
          // RFC4291, here and after
          unspecified: [new IPv6([0, 0, 0, 0, 0, 0, 0, 0]), 128],
          linkLocal: [new IPv6([65152, 0, 0, 0, 0, 0, 0, 0]), 10],
          multicast: [new IPv6([65280, 0, 0, 0, 0, 0, 0, 0]), 8],
          loopback: [new IPv6([0, 0, 0, 0, 0, 0, 0, 1]), 128],
          uniqueLocal: [new IPv6([64512, 0, 0, 0, 0, 0, 0, 0]), 7],
          ipv4Mapped: [new IPv6([0, 0, 0, 0, 0, 65535, 0, 0]), 96],
          // RFC3879
          deprecatedSiteLocal: [new IPv6([65216, 0, 0, 0, 0, 0, 0, 0]), 10],
          // RFC6666
          discard: [new IPv6([256, 0, 0, 0, 0, 0, 0, 0]), 64],
          // RFC6145
          rfc6145: [new IPv6([0, 0, 0, 0, 65535, 0, 0, 0]), 96],
          rfc6052: [
            // RFC6052
            [new IPv6([100, 65435, 0, 0, 0, 0, 0, 0]), 96],
            // RFC8215
            [new IPv6([100, 65435, 1, 0, 0, 0, 0, 0]), 48]
          ],
          // RFC3056
          "6to4": [new IPv6([8194, 0, 0, 0, 0, 0, 0, 0]), 16],
          // RFC6052, RFC6146
          teredo: [new IPv6([8193, 0, 0, 0, 0, 0, 0, 0]), 32],
          // RFC5180
          benchmarking: [new IPv6([8193, 2, 0, 0, 0, 0, 0, 0]), 48],
          // RFC7450
          amt: [new IPv6([8193, 3, 0, 0, 0, 0, 0, 0]), 32],
          as112v6: [
            // RFC7535
            [new IPv6([8193, 4, 274, 0, 0, 0, 0, 0]), 48],
            // RFC7534
            [new IPv6([9760, 79, 32768, 0, 0, 0, 0, 0]), 48]
          ],
          // RFC4843
          deprecatedOrchid: [new IPv6([8193, 16, 0, 0, 0, 0, 0, 0]), 28],
          // RFC7343
          orchid2: [new IPv6([8193, 32, 0, 0, 0, 0, 0, 0]), 28],
          // RFC9374
          droneRemoteIdProtocolEntityTags: [new IPv6([8193, 48, 0, 0, 0, 0, 0, 0]), 28],
          // RFC9602
          segmentRouting: [new IPv6([24320, 0, 0, 0, 0, 0, 0, 0]), 16],
          reserved: [
            // RFC3849
            [new IPv6([8193, 0, 0, 0, 0, 0, 0, 0]), 23],
            // RFC2928
            [new IPv6([8193, 3512, 0, 0, 0, 0, 0, 0]), 32],
            // RFC9637
            [new IPv6([16383, 0, 0, 0, 0, 0, 0, 0]), 20]
          ]
        };
        IPv6.prototype.isIPv4MappedAddress = function() {
          return this.range() === "ipv4Mapped";
        };
        IPv6.prototype.kind = function() {
          return "ipv6";
        };
        IPv6.prototype.match = function(other, cidrRange) {
          let ref;
          if (cidrRange === void 0) {
            ref = other;
            other = ref[0];
            cidrRange = ref[1];
          }
          if (other.kind() !== "ipv6") {
            throw new Error("ipaddr: cannot match ipv6 address with non-ipv6 one");
          }
          return matchCIDR(this.parts, other.parts, 16, cidrRange);
        };
        IPv6.prototype.prefixLengthFromSubnetMask = function() {
          let cidr = 0;
          let stop = false;
          const zerotable = {
            0: 16,
            32768: 15,
            49152: 14,
            57344: 13,
            61440: 12,
            63488: 11,
            64512: 10,
            65024: 9,
            65280: 8,
            65408: 7,
            65472: 6,
            65504: 5,
            65520: 4,
            65528: 3,
            65532: 2,
            65534: 1,
            65535: 0
          };
          let part, zeros;
          for (let i = 7; i >= 0; i -= 1) {
            part = this.parts[i];
            if (part in zerotable) {
              zeros = zerotable[part];
              if (stop && zeros !== 0) {
                return null;
              }
              if (zeros !== 16) {
                stop = true;
              }
              cidr += zeros;
            } else {
              return null;
            }
          }
          return 128 - cidr;
        };
        IPv6.prototype.range = function() {
          return ipaddr9.subnetMatch(this, this.SpecialRanges);
        };
        IPv6.prototype.toByteArray = function() {
          let part;
          const bytes = [];
          const ref = this.parts;
          for (let i = 0; i < ref.length; i++) {
            part = ref[i];
            bytes.push(part >> 8);
            bytes.push(part & 255);
          }
          return bytes;
        };
        IPv6.prototype.toFixedLengthString = function() {
          const addr = (function() {
            const results = [];
            for (let i = 0; i < this.parts.length; i++) {
              results.push(padPart(this.parts[i].toString(16), 4));
            }
            return results;
          }).call(this).join(":");
          let suffix = "";
          if (this.zoneId) {
            suffix = `%${this.zoneId}`;
          }
          return addr + suffix;
        };
        IPv6.prototype.toIPv4Address = function() {
          if (!this.isIPv4MappedAddress()) {
            throw new Error("ipaddr: trying to convert a generic ipv6 address to ipv4");
          }
          const ref = this.parts.slice(-2);
          const high = ref[0];
          const low = ref[1];
          return new ipaddr9.IPv4([high >> 8, high & 255, low >> 8, low & 255]);
        };
        IPv6.prototype.toNormalizedString = function() {
          const addr = (function() {
            const results = [];
            for (let i = 0; i < this.parts.length; i++) {
              results.push(this.parts[i].toString(16));
            }
            return results;
          }).call(this).join(":");
          let suffix = "";
          if (this.zoneId) {
            suffix = `%${this.zoneId}`;
          }
          return addr + suffix;
        };
        IPv6.prototype.toRFC5952String = function() {
          const regex = /((^|:)(0(:|$)){2,})/g;
          let suffix = "";
          if (this.zoneId) {
            suffix = `%${this.zoneId}`;
          }
          const normalized2 = this.toNormalizedString();
          const string3 = normalized2.slice(0, normalized2.length - suffix.length);
          let bestMatchIndex = 0;
          let bestMatchLength = -1;
          let bestMatchGroups = -1;
          let match;
          while (match = regex.exec(string3)) {
            const groups = (match[0].match(/0/g) || []).length;
            if (groups > bestMatchGroups) {
              bestMatchGroups = groups;
              bestMatchIndex = match.index;
              bestMatchLength = match[0].length;
            }
          }
          if (bestMatchLength < 0) {
            return string3 + suffix;
          }
          return `${string3.substring(0, bestMatchIndex)}::${string3.substring(bestMatchIndex + bestMatchLength)}${suffix}`;
        };
        IPv6.prototype.toString = function() {
          return this.toRFC5952String();
        };
        return IPv6;
      })();
      ipaddr9.IPv6.broadcastAddressFromCIDR = function(string3) {
        try {
          const cidr = this.parseCIDR(string3);
          const ipInterfaceOctets = cidr[0].toByteArray();
          const subnetMaskOctets = this.subnetMaskFromPrefixLength(cidr[1]).toByteArray();
          const octets = [];
          let i = 0;
          while (i < 16) {
            octets.push(parseInt(ipInterfaceOctets[i], 10) | parseInt(subnetMaskOctets[i], 10) ^ 255);
            i++;
          }
          return new this(octets);
        } catch (e) {
          throw new Error("ipaddr: the address does not have IPv6 CIDR format", { cause: e });
        }
      };
      ipaddr9.IPv6.isIPv6 = function(string3) {
        return this.parser(string3) !== null;
      };
      ipaddr9.IPv6.isValid = function(string3) {
        if (typeof string3 === "string" && string3.indexOf(":") === -1) {
          return false;
        }
        try {
          const addr = this.parser(string3);
          new this(addr.parts, addr.zoneId);
          return true;
        } catch {
          return false;
        }
      };
      ipaddr9.IPv6.isValidCIDR = function(string3) {
        if (typeof string3 === "string" && string3.indexOf(":") === -1) {
          return false;
        }
        try {
          this.parseCIDR(string3);
          return true;
        } catch {
          return false;
        }
      };
      ipaddr9.IPv6.networkAddressFromCIDR = function(string3) {
        let cidr, i, ipInterfaceOctets, octets, subnetMaskOctets;
        try {
          cidr = this.parseCIDR(string3);
          ipInterfaceOctets = cidr[0].toByteArray();
          subnetMaskOctets = this.subnetMaskFromPrefixLength(cidr[1]).toByteArray();
          octets = [];
          i = 0;
          while (i < 16) {
            octets.push(parseInt(ipInterfaceOctets[i], 10) & parseInt(subnetMaskOctets[i], 10));
            i++;
          }
          return new this(octets);
        } catch (e) {
          throw new Error("ipaddr: the address does not have IPv6 CIDR format", { cause: e });
        }
      };
      ipaddr9.IPv6.parse = function(string3) {
        const addr = this.parser(string3);
        if (addr === null) {
          throw new Error("ipaddr: string is not formatted like an IPv6 Address");
        }
        return new this(addr.parts, addr.zoneId);
      };
      ipaddr9.IPv6.parseCIDR = function(string3) {
        let maskLength, match, parsed2;
        if (match = string3.match(/^(.+)\/(\d+)$/)) {
          maskLength = parseInt(match[2]);
          if (maskLength >= 0 && maskLength <= 128) {
            parsed2 = [this.parse(match[1]), maskLength];
            Object.defineProperty(parsed2, "toString", {
              value: function() {
                return this.join("/");
              }
            });
            return parsed2;
          }
        }
        throw new Error("ipaddr: string is not formatted like an IPv6 CIDR range");
      };
      ipaddr9.IPv6.parser = function(string3) {
        let addr, i, match, octet, octets, zoneId;
        if (match = string3.match(ipv6Regexes.deprecatedTransitional)) {
          return this.parser(`::ffff:${match[1]}`);
        }
        if (ipv6Regexes.native.test(string3)) {
          return expandIPv6(string3, 8);
        }
        if (match = string3.match(ipv6Regexes.transitional)) {
          zoneId = match[6] || "";
          addr = match[1];
          if (!match[1].endsWith("::")) {
            addr = addr.slice(0, -1);
          }
          addr = expandIPv6(addr + zoneId, 6);
          if (addr && addr.parts) {
            octets = [
              parseInt(match[2]),
              parseInt(match[3]),
              parseInt(match[4]),
              parseInt(match[5])
            ];
            for (i = 0; i < octets.length; i++) {
              octet = octets[i];
              if (!(0 <= octet && octet <= 255)) {
                return null;
              }
            }
            addr.parts.push(octets[0] << 8 | octets[1]);
            addr.parts.push(octets[2] << 8 | octets[3]);
            return {
              parts: addr.parts,
              zoneId: addr.zoneId
            };
          }
        }
        return null;
      };
      ipaddr9.IPv6.subnetMaskFromPrefixLength = function(prefix) {
        prefix = parseInt(prefix);
        if (Number.isNaN(prefix) || prefix < 0 || prefix > 128) {
          throw new Error("ipaddr: invalid IPv6 prefix length");
        }
        const octets = [0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0];
        let j2 = 0;
        const filledOctetCount = Math.floor(prefix / 8);
        while (j2 < filledOctetCount) {
          octets[j2] = 255;
          j2++;
        }
        if (filledOctetCount < 16) {
          octets[filledOctetCount] = Math.pow(2, prefix % 8) - 1 << 8 - prefix % 8;
        }
        return new this(octets);
      };
      ipaddr9.fromByteArray = function(bytes) {
        const length = bytes.length;
        if (length === 4) {
          return new ipaddr9.IPv4(bytes);
        } else if (length === 16) {
          return new ipaddr9.IPv6(bytes);
        } else {
          throw new Error("ipaddr: the binary input is neither an IPv6 nor IPv4 address");
        }
      };
      ipaddr9.isValid = function(string3) {
        return ipaddr9.IPv6.isValid(string3) || ipaddr9.IPv4.isValid(string3);
      };
      ipaddr9.isValidCIDR = function(string3) {
        return ipaddr9.IPv6.isValidCIDR(string3) || ipaddr9.IPv4.isValidCIDR(string3);
      };
      ipaddr9.parse = function(string3) {
        if (ipaddr9.IPv6.isValid(string3)) {
          return ipaddr9.IPv6.parse(string3);
        } else if (ipaddr9.IPv4.isValid(string3)) {
          return ipaddr9.IPv4.parse(string3);
        } else {
          throw new Error("ipaddr: the address has neither IPv6 nor IPv4 format");
        }
      };
      ipaddr9.parseCIDR = function(string3) {
        try {
          return ipaddr9.IPv6.parseCIDR(string3);
        } catch {
          try {
            return ipaddr9.IPv4.parseCIDR(string3);
          } catch (e) {
            throw new Error("ipaddr: the address has neither IPv6 nor IPv4 CIDR format", { cause: e });
          }
        }
      };
      ipaddr9.process = function(string3) {
        const addr = this.parse(string3);
        if (addr.kind() === "ipv6" && addr.isIPv4MappedAddress()) {
          return addr.toIPv4Address();
        } else {
          return addr;
        }
      };
      ipaddr9.subnetMatch = function(address, rangeList, defaultName) {
        let i, rangeName, rangeSubnets, subnet;
        if (defaultName === void 0 || defaultName === null) {
          defaultName = "unicast";
        }
        for (rangeName in rangeList) {
          if (Object.prototype.hasOwnProperty.call(rangeList, rangeName)) {
            rangeSubnets = rangeList[rangeName];
            if (rangeSubnets[0] && !(rangeSubnets[0] instanceof Array)) {
              rangeSubnets = [rangeSubnets];
            }
            for (i = 0; i < rangeSubnets.length; i++) {
              subnet = rangeSubnets[i];
              if (address.kind() === subnet[0].kind() && address.match.apply(address, subnet)) {
                return rangeName;
              }
            }
          }
        }
        return defaultName;
      };
      if (typeof module2 !== "undefined" && module2.exports) {
        module2.exports = ipaddr9;
      } else {
        root.ipaddr = ipaddr9;
      }
    })(exports2);
  }
});

// <stdin>
var stdin_exports = {};
__export(stdin_exports, {
  StoreMachine: () => StoreMachine,
  clusterLevel: () => clusterLevel,
  editSnapshot: () => editSnapshot,
  nextLevel: () => nextLevel
});
module.exports = __toCommonJS(stdin_exports);

// src/base/collections.ts
function compareText(a, b2) {
  return a < b2 ? -1 : a > b2 ? 1 : 0;
}
function entryOf(map, key, create) {
  const value = map.get(key) ?? create();
  map.set(key, value);
  return value;
}
function setOrDelete(map, key, value) {
  if (value === void 0) map.delete(key);
  else map.set(key, value);
}
function dropOldest(keys, sizeMax) {
  if (keys.size > sizeMax) keys.delete(keys.keys().next().value);
}
function addCount(counts, key, by = 1) {
  const count = (counts.get(key) ?? 0) + by;
  setOrDelete(counts, key, count === 0 ? void 0 : count);
  return count;
}
var NO_VALUES = /* @__PURE__ */ new Set();
var MultiMap = class {
  #sets = /* @__PURE__ */ new Map();
  /** Keys with values. */
  get size() {
    return this.#sets.size;
  }
  keys() {
    return this.#sets.keys();
  }
  has(key) {
    return this.#sets.has(key);
  }
  get(key) {
    return this.#sets.get(key) ?? NO_VALUES;
  }
  set(key, value, isPresent = true) {
    const values = entryOf(this.#sets, key, () => /* @__PURE__ */ new Set());
    if (isPresent) values.add(value);
    else values.delete(value);
    if (values.size === 0) this.#sets.delete(key);
  }
  clear() {
    this.#sets.clear();
  }
};
var sumOf = (items, read) => items.reduce((total, item) => total + (read(item) ?? 0), 0);
function groupBy(items, keyOf2) {
  return Map.groupBy(items, (item) => keyOf2(item));
}
function isSameSet(a, b2) {
  return a.size === b2.size && [...a].every((item) => b2.has(item));
}

// src/base/error.ts
var AgentError = class extends Error {
  detail;
  constructor(detail, message, options) {
    super(message, options);
    this.name = new.target.name;
    this.detail = detail;
  }
  get code() {
    return this.detail.code;
  }
};
function errorCode(error2) {
  const code = error2?.code;
  return typeof code === "string" ? code : "";
}

// src/control/core/control-error.ts
var ControlError = class extends AgentError {
};

// node_modules/zod/v4/core/util.js
function getEnumValues(entries) {
  const all = Object.values(entries);
  const numericValues = all.filter((v) => typeof v === "number");
  if (!numericValues.length)
    return all;
  const values = Object.entries(entries).filter(([k, _2]) => numericValues.indexOf(+k) === -1).map(([_2, v]) => v);
  return values;
}
function joinValues(array2, separator = "|") {
  return array2.map((val) => stringifyPrimitive(val)).join(separator);
}
function jsonStringifyReplacer(_2, value) {
  if (typeof value === "bigint")
    return value.toString();
  return value;
}
function stringifyIssues(issues) {
  try {
    return JSON.stringify(issues, null, 2);
  } catch {
    const path = [];
    return JSON.stringify(issues, function(key, value) {
      path.length = path.indexOf(this) + 1;
      if (path.includes(value))
        return "[Circular]";
      path.push(value);
      return jsonStringifyReplacer(key, value);
    }, 2);
  }
}
var Cached = class {
  constructor(getter) {
    this._getter = getter;
    this._value = void 0;
  }
  get value() {
    const getter = this._getter;
    if (getter !== void 0) {
      this._value = getter();
      this._getter = void 0;
    }
    return this._value;
  }
};
function cached(getter) {
  return new Cached(getter);
}
function nullish(input) {
  return input === null || input === void 0;
}
function cleanRegex(source) {
  const start = source.startsWith("^") ? 1 : 0;
  const end = source.endsWith("$") ? source.length - 1 : source.length;
  return source.slice(start, end);
}
function floatSafeRemainder(val, step) {
  if (Math.abs(val) > 2 ** 49 && Number.isInteger(val) && Number.isInteger(step))
    return val % step;
  const ratio = val / step;
  const roundedRatio = Math.round(ratio);
  const tolerance = 4 * Number.EPSILON * Math.max(Math.abs(ratio), 1);
  if (Math.abs(ratio - roundedRatio) < tolerance)
    return 0;
  return ratio - roundedRatio;
}
function assignProp(target, prop, value) {
  Object.defineProperty(target, prop, {
    value,
    writable: true,
    enumerable: true,
    configurable: true
  });
}
function rawShape(def) {
  const desc = Object.getOwnPropertyDescriptor(def, "shape");
  return desc?.get ? desc.get.raw : desc?.value;
}
function sourceShape(schema) {
  return rawShape(schema._zod.def) ?? schema._zod.def.shape;
}
function deferProp(target, key, getter) {
  Object.defineProperty(target, key, {
    get() {
      const value = getter();
      assignProp(this, key, value);
      return value;
    },
    enumerable: true,
    configurable: true
  });
}
function putProp(target, key, value) {
  if (key in target)
    assignProp(target, key, value);
  else
    target[key] = value;
}
function mirrorShape(target, source, keys, wrap) {
  const raw = sourceShape(source);
  for (const key of keys) {
    const desc = Object.getOwnPropertyDescriptor(raw, key);
    if (!desc?.enumerable)
      continue;
    if (desc.get) {
      deferProp(target, key, () => {
        const value = source._zod.def.shape[key];
        return wrap ? wrap(value, key) : value;
      });
    } else
      putProp(target, key, wrap ? wrap(desc.value, key) : desc.value);
  }
}
function mirrorProps(target, source) {
  for (const key of Reflect.ownKeys(source)) {
    const desc = Object.getOwnPropertyDescriptor(source, key);
    if (!desc?.enumerable)
      continue;
    if (desc.get)
      deferProp(target, key, () => source[key]);
    else
      putProp(target, key, desc.value);
  }
}
function spreadable(obj) {
  for (const key of Reflect.ownKeys(obj)) {
    const desc = Object.getOwnPropertyDescriptor(obj, key);
    if (!desc.writable || !desc.enumerable || !desc.configurable)
      return false;
  }
  return true;
}
function mergeDefs(...defs) {
  if (defs.every(spreadable)) {
    let merged = {};
    for (const def of defs)
      merged = { ...merged, ...def };
    return merged;
  }
  const mergedDescriptors = /* @__PURE__ */ Object.create(null);
  for (const def of defs) {
    const descriptors = Object.getOwnPropertyDescriptors(def);
    Object.assign(mergedDescriptors, descriptors);
  }
  return Object.defineProperties({}, mergedDescriptors);
}
function esc(str) {
  return JSON.stringify(str);
}
function slugify(input) {
  return input.toLowerCase().trim().replace(/[^\w\s-]/g, "").replace(/[\s_-]+/g, "-").replace(/^-+|-+$/g, "");
}
var captureStackTrace = "captureStackTrace" in Error ? Error.captureStackTrace : (..._args) => {
};
function isObject(data) {
  return typeof data === "object" && data !== null && !Array.isArray(data);
}
function shadowsMember(key, optin) {
  return optin !== void 0 && key in Object.prototype;
}
function keySource(input, key) {
  if (Object.prototype.hasOwnProperty.call(input, key))
    return input;
  const value = input[key];
  const root = typeof value === "function" && Object.getPrototypeOf(Object.getPrototypeOf(value) ?? {});
  return root && root[key] === value ? /* @__PURE__ */ Object.create(null) : input;
}
var allowsEval = /* @__PURE__ */ cached(() => {
  if (globalConfig.jitless) {
    return false;
  }
  if (typeof navigator !== "undefined" && navigator?.userAgent?.includes("Cloudflare")) {
    return false;
  }
  try {
    const F = Function;
    new F("");
    return true;
  } catch (_2) {
    return false;
  }
});
function isPlainObject(o) {
  if (isObject(o) === false)
    return false;
  const ctor = o.constructor;
  if (ctor === void 0)
    return true;
  if (typeof ctor !== "function")
    return true;
  const prot = ctor.prototype;
  if (isObject(prot) === false)
    return false;
  if (Object.prototype.hasOwnProperty.call(prot, "isPrototypeOf") === false) {
    return false;
  }
  return true;
}
function shallowClone(o) {
  if (isPlainObject(o))
    return { ...o };
  if (Array.isArray(o))
    return [...o];
  if (o instanceof Map)
    return new Map(o);
  if (o instanceof Set)
    return new Set(o);
  return o;
}
var propertyKeyTypes = /* @__PURE__ */ new Set(["string", "number", "symbol"]);
function escapeRegex(str) {
  return str.replace(/[.*+?^${}()|[\]\\]/g, "\\$&");
}
function clone(inst, def, params) {
  const cl = new inst._zod.constr(def ?? inst._zod.def);
  if (!def || params?.parent)
    cl._zod.parent = inst;
  return cl;
}
function normalizeParams(_params) {
  const params = _params;
  if (!params)
    return {};
  if (typeof params === "string")
    return { error: (_a3, _b, _c) => params };
  if (params?.message !== void 0) {
    if (params?.error !== void 0)
      throw new Error("Cannot specify both `message` and `error` params");
    params.error = params.message;
  }
  delete params.message;
  if (typeof params.error === "string") {
    return { ...params, error: (_a3, _b, _c) => params.error };
  }
  return params;
}
function stringifyPrimitive(value) {
  if (typeof value === "bigint")
    return value.toString() + "n";
  if (typeof value === "string")
    return `"${value}"`;
  return `${value}`;
}
function optionalKeys(shape) {
  return Object.keys(shape).filter((k) => {
    return shape[k]._zod.optin !== void 0 && shape[k]._zod.optout === "optional";
  });
}
var NUMBER_FORMAT_RANGES = /* @__PURE__ */ (() => ({
  safeint: [Number.MIN_SAFE_INTEGER, Number.MAX_SAFE_INTEGER],
  int32: [-2147483648, 2147483647],
  uint32: [0, 4294967295],
  float32: [-34028234663852886e22, 34028234663852886e22],
  float64: [-Number.MAX_VALUE, Number.MAX_VALUE]
}))();
var BIGINT_FORMAT_RANGES = {
  int64: [/* @__PURE__ */ BigInt("-9223372036854775808"), /* @__PURE__ */ BigInt("9223372036854775807")],
  uint64: [/* @__PURE__ */ BigInt(0), /* @__PURE__ */ BigInt("18446744073709551615")]
};
function pick(schema, mask) {
  const currDef = schema._zod.def;
  const checks = currDef.checks;
  const hasChecks = checks && checks.length > 0;
  if (hasChecks) {
    throw new Error(".pick() cannot be used on object schemas containing refinements");
  }
  const newShape = {};
  mirrorShape(newShape, schema, maskedKeys(schema, mask));
  return clone(schema, mergeDefs(currDef, { shape: newShape, checks: [] }));
}
function maskedKeys(schema, mask) {
  const raw = sourceShape(schema);
  const keys = [];
  for (const key of Reflect.ownKeys(mask)) {
    if (!Object.getOwnPropertyDescriptor(raw, key)?.enumerable) {
      throw new Error(`Unrecognized key: "${String(key)}"`);
    }
    if (mask[key])
      keys.push(key);
  }
  return keys;
}
function omit(schema, mask) {
  const currDef = schema._zod.def;
  const checks = currDef.checks;
  const hasChecks = checks && checks.length > 0;
  if (hasChecks) {
    throw new Error(".omit() cannot be used on object schemas containing refinements");
  }
  const omitted = new Set(maskedKeys(schema, mask));
  const newShape = {};
  mirrorShape(newShape, schema, Reflect.ownKeys(sourceShape(schema)).filter((key) => !omitted.has(key)));
  return clone(schema, mergeDefs(currDef, { shape: newShape, checks: [] }));
}
function extend(schema, shape) {
  if (!isPlainObject(shape)) {
    throw new Error("Invalid input to extend: expected a plain object");
  }
  const checks = schema._zod.def.checks;
  const hasChecks = checks && checks.length > 0;
  if (hasChecks) {
    const existingShape = sourceShape(schema);
    for (const key of Reflect.ownKeys(shape)) {
      if (Object.getOwnPropertyDescriptor(existingShape, key) !== void 0) {
        throw new Error("Cannot overwrite keys on object schemas containing refinements. Use `.safeExtend()` instead.");
      }
    }
  }
  return clone(schema, mergeDefs(schema._zod.def, { shape: extended(schema, shape) }));
}
function extended(schema, shape) {
  const newShape = {};
  mirrorShape(newShape, schema, Reflect.ownKeys(sourceShape(schema)));
  mirrorProps(newShape, shape);
  return newShape;
}
function safeExtend(schema, shape) {
  if (!isPlainObject(shape)) {
    throw new Error("Invalid input to safeExtend: expected a plain object");
  }
  return clone(schema, mergeDefs(schema._zod.def, { shape: extended(schema, shape) }));
}
function merge(a, b2) {
  if (!b2?._zod?.def) {
    throw new Error("Invalid input to merge: expected an object schema. To merge a plain shape, use `.extend()`.");
  }
  if (a._zod.def.checks?.length) {
    throw new Error(".merge() cannot be used on object schemas containing refinements. Use .safeExtend() instead.");
  }
  const newShape = {};
  mirrorShape(newShape, a, Reflect.ownKeys(sourceShape(a)));
  mirrorShape(newShape, b2, Reflect.ownKeys(sourceShape(b2)));
  const def = mergeDefs(a._zod.def, {
    shape: newShape,
    get catchall() {
      return b2._zod.def.catchall;
    },
    checks: b2._zod.def.checks ?? []
  });
  return clone(a, def);
}
function partial(Class, schema, mask, name = "partial") {
  const currDef = schema._zod.def;
  const checks = currDef.checks;
  const hasChecks = checks && checks.length > 0;
  if (hasChecks) {
    throw new Error(`.${name}() cannot be used on object schemas containing refinements`);
  }
  const selected = mask ? new Set(maskedKeys(schema, mask)) : void 0;
  const newShape = {};
  mirrorShape(newShape, schema, Reflect.ownKeys(sourceShape(schema)), Class && ((value, key) => selected && !selected.has(key) ? value : new Class({ type: "optional", innerType: value })));
  return clone(schema, mergeDefs(schema._zod.def, { shape: newShape, checks: [] }));
}
function required(Class, schema, mask) {
  const selected = mask ? new Set(maskedKeys(schema, mask)) : void 0;
  const newShape = {};
  mirrorShape(newShape, schema, Reflect.ownKeys(sourceShape(schema)), (value, key) => (
    // overwrite with non-optional
    selected && !selected.has(key) ? value : new Class({ type: "nonoptional", innerType: value })
  ));
  return clone(schema, mergeDefs(schema._zod.def, { shape: newShape }));
}
function aborted(x2, startIndex = 0) {
  if (x2.aborted === true)
    return true;
  for (let i = startIndex; i < x2.issues.length; i++) {
    if (x2.issues[i]?.continue !== true) {
      return true;
    }
  }
  return false;
}
function explicitlyAborted(x2, startIndex = 0) {
  if (x2.aborted === true)
    return true;
  for (let i = startIndex; i < x2.issues.length; i++) {
    if (x2.issues[i]?.continue === false) {
      return true;
    }
  }
  return false;
}
function pushPrefixed(target, path, issues) {
  var _d;
  for (const iss of issues) {
    (_d = iss).path ?? (_d.path = []);
    iss.path.unshift(path);
    target.push(iss);
  }
}
function unwrapMessage(message) {
  return typeof message === "string" ? message : message?.message;
}
function sizeCaps(defChecks) {
  const caps = [];
  for (const ch of defChecks ?? []) {
    const d = ch._zod.def;
    if (d.check === "overwrite" || d.check === "custom" && !d.fn)
      break;
    if (!/_(length|size)$|_equals$/.test(d.check))
      continue;
    const max = d.maximum ?? d.length ?? d.size;
    if (max >= 0)
      caps.push([max, ch]);
  }
  return caps;
}
function attachSchema(issues, start, inst) {
  for (let i = start; i < issues.length; i++) {
    const iss = issues[i];
    iss.schema ?? (iss.schema = inst);
    if (iss.path)
      iss.path = iss.path.slice();
  }
}
function ownPaths(issues, start) {
  for (let i = start; i < issues.length; i++) {
    const iss = issues[i];
    if (iss.path)
      iss.path = iss.path.slice();
  }
}
function finalizeIssue(iss, ctx, config2) {
  var _d;
  const traits = iss.inst?._zod?.traits;
  if (traits?.has("$ZodType")) {
    if (traits.has("$ZodCheck"))
      (_d = iss).schema ?? (_d.schema = iss.inst);
    else
      iss.schema = iss.inst;
  }
  const schemaError = iss.schema !== iss.inst ? iss.schema?._zod.def?.error : void 0;
  const message = iss.message ? iss.message : unwrapMessage(iss.inst?._zod.def?.error?.(iss)) ?? unwrapMessage(schemaError?.(iss)) ?? unwrapMessage(ctx?.error?.(iss)) ?? unwrapMessage(config2.customError?.(iss)) ?? unwrapMessage(config2.localeError?.(iss)) ?? "Invalid input";
  const full = {};
  for (const k of Object.keys(iss)) {
    if (k === "inst" || k === "schema" || k === "continue" || k === "input" || k === "__proto__")
      continue;
    full[k] = iss[k];
  }
  full.path ?? (full.path = []);
  full.message = message;
  if (ctx?.reportInput) {
    full.input = iss.input;
  }
  return full;
}
var highSurrogate = /[\uD800-\uDBFF]/;
function codePointLength(str) {
  const units = str.length;
  if (!highSurrogate.test(str))
    return units;
  let count = units;
  for (let i = 0; i < units - 1; i++) {
    if ((str.charCodeAt(i) & 64512) === 55296 && (str.charCodeAt(i + 1) & 64512) === 56320) {
      count--;
      i++;
    }
  }
  return count;
}
function getLengthableOrigin(input) {
  if (Array.isArray(input))
    return "array";
  if (typeof input === "string")
    return "string";
  return "unknown";
}
function parsedType(data) {
  const t = typeof data;
  switch (t) {
    case "number": {
      return Number.isNaN(data) ? "nan" : "number";
    }
    case "object": {
      if (data === null) {
        return "null";
      }
      if (Array.isArray(data)) {
        return "array";
      }
      const obj = data;
      if (obj && Object.getPrototypeOf(obj) !== Object.prototype && "constructor" in obj && obj.constructor) {
        return obj.constructor.name;
      }
    }
  }
  return t;
}
function issue(...args) {
  const [iss, input, inst] = args;
  if (typeof iss === "string") {
    return {
      message: iss,
      code: "custom",
      input,
      inst
    };
  }
  return iss.path ? { ...iss, path: [...iss.path] } : { ...iss };
}
function members(proto, table) {
  for (const key in table) {
    const desc = Object.getOwnPropertyDescriptor(table, key);
    if (desc.get)
      Object.defineProperty(proto, key, { ...desc, enumerable: false });
    else
      defineBound(proto, key, desc.value);
  }
}
function own(inst, key, value, enumerable = true) {
  Object.defineProperty(inst, key, { configurable: true, writable: true, enumerable, value });
  return value;
}
function hide(inst, key, value) {
  return own(inst, key, value, false);
}
// @__NO_SIDE_EFFECTS__
function derived(computes, table) {
  for (const key in computes) {
    const compute = computes[key];
    Object.defineProperty(table, key, {
      configurable: true,
      enumerable: true,
      get() {
        return own(this, key, compute(this));
      },
      set(value) {
        own(this, key, value);
      }
    });
  }
  return table;
}
function defineBound(proto, key, fn) {
  Object.defineProperty(proto, key, {
    configurable: true,
    get() {
      return this == null ? fn : own(this, key, fn.bind(this));
    },
    set(value) {
      own(this, key, value);
    }
  });
}
function claim(inst, sentinel) {
  const proto = Object.getPrototypeOf(inst);
  return sentinel in proto ? void 0 : proto;
}
var installing;
var broke = false;
var breaker = {
  configurable: true,
  get() {
    broke = true;
    return void 0;
  }
};
function defineLazyInternal(inst, key, compute) {
  const proto = Object.getPrototypeOf(inst._zod);
  if (key in proto && installing !== inst._zod) {
    installing = void 0;
    return;
  }
  installing = inst._zod;
  Object.defineProperty(proto, key, {
    configurable: true,
    get() {
      Object.defineProperty(this, key, breaker);
      const outer = broke;
      broke = false;
      try {
        const value = compute(this);
        if (broke)
          delete this[key];
        else
          Object.defineProperty(this, key, { configurable: true, writable: true, value });
        broke = broke || outer;
        return value;
      } catch (err) {
        delete this[key];
        broke = broke || outer;
        throw err;
      }
    },
    set(value) {
      Object.defineProperty(this, key, { configurable: true, writable: true, value });
    }
  });
}
function installLazyProp(inst, key, make, enumerable) {
  const proto = claim(inst, key);
  if (!proto)
    return;
  Object.defineProperty(proto, key, {
    configurable: true,
    get() {
      const desc = { configurable: true, writable: true, enumerable, value: void 0 };
      Object.defineProperty(this, key, desc);
      desc.value = make(this);
      Object.defineProperty(this, key, desc);
      return desc.value;
    },
    set(value) {
      Object.defineProperty(this, key, { configurable: true, writable: true, enumerable, value });
    }
  });
}
var CONSTANT_CATCH = "~constantCatch";
function constantCatch(value) {
  const fn = () => shallowClone(value);
  fn[CONSTANT_CATCH] = true;
  return fn;
}
var CONSTANT_DEFAULT = "~constantDefault";
var DEFAULT_FN = "~defaultFn";
function defaultDef(type, innerType, value) {
  const get = typeof value === "function" ? () => value() : () => shallowClone(value);
  if (Object(value) !== value)
    get[CONSTANT_DEFAULT] = true;
  else if (typeof value === "function")
    get[DEFAULT_FN] = value;
  return Object.defineProperty({ type, innerType }, "defaultValue", { get, enumerable: true, configurable: true });
}

// node_modules/zod/v4/core/core.js
var _a;
var _zodDesc = { value: void 0, enumerable: false };
var _E = "captureStackTrace" in Error ? Error : null;
function newError(Definition) {
  const E = _E;
  if (E) {
    const saved = E.stackTraceLimit;
    if (typeof saved === "number") {
      try {
        E.stackTraceLimit = 0;
      } catch {
        _E = null;
        return new Definition();
      }
      try {
        return new Definition();
      } finally {
        E.stackTraceLimit = saved;
      }
    }
  }
  return new Definition();
}
// @__NO_SIDE_EFFECTS__
function $constructor(name, initializer3, proto, params) {
  const zodProto = {};
  function Internals(def) {
    this.def = def;
    this.constr = _2;
    this.traits = /* @__PURE__ */ new Set();
  }
  Internals.prototype = zodProto;
  const protoMembers = proto;
  const initialized = protoMembers && /* @__PURE__ */ new WeakSet();
  function init(inst, def) {
    if (!inst._zod) {
      _zodDesc.value = new Internals(def);
      try {
        Object.defineProperty(inst, "_zod", _zodDesc);
      } finally {
        _zodDesc.value = void 0;
      }
    } else if (inst._zod.traits.has(name)) {
      return;
    }
    inst._zod.traits.add(name);
    initializer3(inst, def);
    if (initialized) {
      const own2 = Object.getPrototypeOf(inst);
      const ctorProto = inst._zod.constr.prototype;
      let up = own2;
      while (up && up !== ctorProto)
        up = Object.getPrototypeOf(up);
      const target = up ?? own2;
      if (!initialized.has(target)) {
        initialized.add(target);
        members(target, protoMembers);
      }
    }
    const proto2 = _2.prototype;
    for (const k in proto2) {
      if (!Object.prototype.hasOwnProperty.call(proto2, k))
        continue;
      if (!(k in inst)) {
        inst[k] = proto2[k].bind(inst);
      }
    }
  }
  let Definition;
  if (params?.Parent) {
    Definition = class extends params.Parent {
    };
    Object.defineProperty(Definition, "name", { value: name });
  }
  function _2(def) {
    const inst = params?.Parent ? newError(Definition) : this;
    init(inst, def);
    const zod = inst._zod;
    if (zod.run === void 0 && zod.parse !== void 0)
      zod.run = zod.parse;
    const deferred = zod.deferred;
    if (deferred) {
      for (const fn of deferred) {
        fn();
      }
      zod.deferred = void 0;
    }
    const pp = globalThis.__zod_globalConfig?.postProcessor;
    if (pp)
      pp(inst);
    return inst;
  }
  Object.defineProperty(_2, "init", { value: init });
  Object.defineProperty(_2, Symbol.hasInstance, {
    value: (inst) => {
      if (params?.Parent && inst instanceof params.Parent)
        return true;
      return inst?._zod?.traits?.has(name);
    }
  });
  Object.defineProperty(_2, "name", { value: name });
  return _2;
}
var $ZodAsyncError = class extends Error {
  // `dropped` is the promise nobody will await, so its rejection can't go unhandled
  constructor(dropped) {
    super(`Encountered Promise during synchronous parse. Use .parseAsync() instead.`);
    dropped?.catch(() => {
    });
  }
};
var $ZodEncodeError = class extends Error {
  constructor(name) {
    super(`Encountered unidirectional transform during encode: ${name}`);
    this.name = "ZodEncodeError";
  }
};
(_a = globalThis).__zod_globalConfig ?? (_a.__zod_globalConfig = {});
var globalConfig = globalThis.__zod_globalConfig;
function config(newConfig) {
  if (newConfig)
    Object.assign(globalConfig, newConfig);
  return globalConfig;
}

// node_modules/zod/v4/core/errors.js
function _getMessage() {
  const internals = this._zod;
  internals.message ?? (internals.message = stringifyIssues(internals.def));
  return internals.message;
}
function _setMessage(value) {
  this._zod.message = value;
}
var _messageDesc = {
  get: _getMessage,
  set: _setMessage,
  enumerable: true,
  configurable: true
};
var _issuesDesc = { value: void 0, enumerable: false };
var _installedToString = /* @__PURE__ */ new WeakSet([Object.prototype, Error.prototype]);
var initializer = (inst, def) => {
  inst.name = "$ZodError";
  _issuesDesc.value = def;
  Object.defineProperty(inst, "issues", _issuesDesc);
  _issuesDesc.value = void 0;
  Object.defineProperty(inst, "message", _messageDesc);
  const proto = Object.getPrototypeOf(inst);
  if (!_installedToString.has(proto)) {
    _installedToString.add(proto);
    Object.defineProperty(proto, "toString", {
      configurable: true,
      enumerable: false,
      get() {
        const value = () => this.message;
        Object.defineProperty(this, "toString", { value, configurable: true, writable: true });
        return value;
      },
      set(value) {
        Object.defineProperty(this, "toString", { value, configurable: true, writable: true });
      }
    });
  }
};
var $ZodError = $constructor("$ZodError", initializer);
var $ZodRealError = $constructor("$ZodError", initializer, void 0, {
  Parent: Error
});
function node(obj, key, make) {
  if (!Object.prototype.hasOwnProperty.call(obj, key)) {
    if (key === "__proto__") {
      Object.defineProperty(obj, key, { value: make(), writable: true, enumerable: true, configurable: true });
    } else {
      obj[key] = make();
    }
  }
  return obj[key];
}
function flattenError(error2, mapper = (issue2) => issue2.message) {
  const fieldErrors = {};
  const formErrors = [];
  for (const sub of error2.issues) {
    if (sub.path.length > 0) {
      node(fieldErrors, sub.path[0], () => []).push(mapper(sub));
    } else {
      formErrors.push(mapper(sub));
    }
  }
  return { formErrors, fieldErrors };
}
function formatError(error2, mapper = (issue2) => issue2.message) {
  const fieldErrors = { _errors: [] };
  const processError = (error3, path = []) => {
    for (const issue2 of error3.issues) {
      if (issue2.code === "invalid_union" && issue2.errors.length) {
        issue2.errors.map((issues) => processError({ issues }, [...path, ...issue2.path]));
      } else if (issue2.code === "invalid_key") {
        processError({ issues: issue2.issues }, [...path, ...issue2.path]);
      } else if (issue2.code === "invalid_element") {
        processError({ issues: issue2.issues }, [...path, ...issue2.path]);
      } else {
        const fullpath = [...path, ...issue2.path];
        if (fullpath.length === 0) {
          fieldErrors._errors.push(mapper(issue2));
        } else {
          let curr = fieldErrors;
          let i = 0;
          while (i < fullpath.length) {
            const el = fullpath[i];
            const terminal = i === fullpath.length - 1;
            if (el === "_errors") {
              if (terminal)
                curr._errors.push(mapper(issue2));
              i++;
              continue;
            }
            if (!Object.prototype.hasOwnProperty.call(curr, el)) {
              Object.defineProperty(curr, el, {
                value: { _errors: [] },
                enumerable: true,
                writable: true,
                configurable: true
              });
            }
            const node2 = curr[el];
            if (terminal) {
              node2._errors.push(mapper(issue2));
            }
            curr = node2;
            i++;
          }
        }
      }
    }
  };
  processError(error2);
  return fieldErrors;
}

// node_modules/zod/v4/core/parse.js
function finalizeParams(callee, params) {
  return { callee: params?.callee ?? callee, Err: params?.Err };
}
var _parse = (_Err) => {
  const fn = (schema, value, _ctx, _params) => {
    const ctx = _ctx ? { ..._ctx, async: false } : { async: false };
    const result = schema._zod.run({ value, issues: [] }, ctx);
    if (result instanceof Promise) {
      throw new $ZodAsyncError(result);
    }
    if (result.issues.length) {
      const e = new (_params?.Err ?? _Err)(result.issues.map((iss) => finalizeIssue(iss, ctx, config())));
      captureStackTrace(e, _params?.callee ?? fn);
      throw e;
    }
    return result.value;
  };
  return fn;
};
var _parseAsync = (_Err) => {
  const fn = async (schema, value, _ctx, params) => {
    const ctx = _ctx ? { ..._ctx, async: true } : { async: true };
    let result = schema._zod.run({ value, issues: [] }, ctx);
    if (result instanceof Promise)
      result = await result;
    if (result.issues.length) {
      const e = new (params?.Err ?? _Err)(result.issues.map((iss) => finalizeIssue(iss, ctx, config())));
      captureStackTrace(e, params?.callee ?? fn);
      throw e;
    }
    return result.value;
  };
  return fn;
};
var _safeParse = (_Err) => (schema, value, _ctx) => {
  const ctx = _ctx ? { ..._ctx, async: false } : { async: false };
  const result = schema._zod.run({ value, issues: [] }, ctx);
  if (result instanceof Promise) {
    throw new $ZodAsyncError(result);
  }
  return result.issues.length ? failure(_Err, result.issues, ctx) : { success: true, data: result.value };
};
function failure(Err, issues, ctx) {
  let error2;
  return {
    success: false,
    get error() {
      if (!error2) {
        error2 = new Err(issues.map((iss) => finalizeIssue(iss, ctx, config())));
        issues = void 0;
        ctx = void 0;
      }
      return error2;
    },
    set error(e) {
      error2 = e;
      issues = void 0;
      ctx = void 0;
    }
  };
}
var _safeParseAsync = (_Err) => async (schema, value, _ctx) => {
  const ctx = _ctx ? { ..._ctx, async: true } : { async: true };
  let result = schema._zod.run({ value, issues: [] }, ctx);
  if (result instanceof Promise)
    result = await result;
  return result.issues.length ? failure(_Err, result.issues, ctx) : { success: true, data: result.value };
};
var COMPILE_INVALID = /* @__PURE__ */ Symbol.for("zod.compile.invalid");
var COMPILE_FALLBACK = /* @__PURE__ */ Symbol.for("zod.compile.fallback");
var validate = ((schema, value, _ctx) => {
  const validator = schema._zod.bag.validator;
  if (validator !== void 0) {
    if (validator(value) !== COMPILE_INVALID)
      return true;
    if (validator.definite === true && _ctx === void 0)
      return false;
  }
  return validateFallback(schema, value, _ctx);
});
function validateFallback(schema, value, _ctx) {
  const ctx = _ctx ? { ..._ctx, async: false, abortEarly: true } : { async: false, abortEarly: true };
  const fallbackRun = schema._zod.bag.fallbackRun;
  let result;
  if (fallbackRun) {
    ctx[COMPILE_FALLBACK] = true;
    result = fallbackRun({ value, issues: [] }, ctx);
  } else {
    result = schema._zod.run({ value, issues: [] }, ctx);
  }
  if (result instanceof Promise) {
    throw new $ZodAsyncError(result);
  }
  return result.issues.length === 0;
}
var validateAsync = async (schema, value, _ctx) => {
  const ctx = _ctx ? { ..._ctx, async: true, abortEarly: true } : { async: true, abortEarly: true };
  let result = schema._zod.run({ value, issues: [] }, ctx);
  if (result instanceof Promise)
    result = await result;
  return result.issues.length === 0;
};
var _encode = (_Err) => {
  const parse2 = _parse(_Err);
  const fn = (schema, value, _ctx, _params) => {
    const ctx = _ctx ? { ..._ctx, direction: "backward" } : { direction: "backward" };
    return parse2(schema, value, ctx, finalizeParams(fn, _params));
  };
  return fn;
};
var _decode = (_Err) => {
  const parse2 = _parse(_Err);
  const fn = (schema, value, _ctx, _params) => {
    return parse2(schema, value, _ctx, finalizeParams(fn, _params));
  };
  return fn;
};
var _encodeAsync = (_Err) => {
  const parseAsync2 = _parseAsync(_Err);
  const fn = async (schema, value, _ctx, _params) => {
    const ctx = _ctx ? { ..._ctx, direction: "backward" } : { direction: "backward" };
    return await parseAsync2(schema, value, ctx, finalizeParams(fn, _params));
  };
  return fn;
};
var _decodeAsync = (_Err) => {
  const parseAsync2 = _parseAsync(_Err);
  const fn = async (schema, value, _ctx, _params) => {
    return await parseAsync2(schema, value, _ctx, finalizeParams(fn, _params));
  };
  return fn;
};
var _safeEncode = (_Err) => (schema, value, _ctx) => {
  const ctx = _ctx ? { ..._ctx, direction: "backward" } : { direction: "backward" };
  return _safeParse(_Err)(schema, value, ctx);
};
var _safeDecode = (_Err) => (schema, value, _ctx) => {
  return _safeParse(_Err)(schema, value, _ctx);
};
var _safeEncodeAsync = (_Err) => async (schema, value, _ctx) => {
  const ctx = _ctx ? { ..._ctx, direction: "backward" } : { direction: "backward" };
  return _safeParseAsync(_Err)(schema, value, ctx);
};
var _safeDecodeAsync = (_Err) => async (schema, value, _ctx) => {
  return _safeParseAsync(_Err)(schema, value, _ctx);
};

// node_modules/zod/v4/core/regexes.js
var cuid = /^[cC][0-9a-z]{6,}$/;
var cuid2 = /^[0-9a-z]+$/;
var ulid = /^[0-7][0-9A-HJKMNP-TV-Za-hjkmnp-tv-z]{25}$/;
var xid = /^[0-9a-vA-V]{20}$/;
var ksuid = /^[A-Za-z0-9]{27}$/;
var nanoid = /^[a-zA-Z0-9_-]{21}$/;
function nanoidOfLength(length) {
  return new RegExp(`^[a-zA-Z0-9_-]{${length}}$`);
}
var duration = /^P(?:(\d+W)|(?!.*W)(?=\d|T\d)(\d+Y)?(\d+M)?(\d+D)?(T(?=\d)(\d+H)?(\d+M)?(\d+([.,]\d+)?S)?)?)$/;
var guid = /^([0-9a-fA-F]{8}-[0-9a-fA-F]{4}-[0-9a-fA-F]{4}-[0-9a-fA-F]{4}-[0-9a-fA-F]{12})$/;
var uuid = (version2) => {
  if (!version2)
    return /^([0-9a-fA-F]{8}-[0-9a-fA-F]{4}-[1-8][0-9a-fA-F]{3}-[89abAB][0-9a-fA-F]{3}-[0-9a-fA-F]{12}|00000000-0000-0000-0000-000000000000|[fF]{8}-[fF]{4}-[fF]{4}-[fF]{4}-[fF]{12})$/;
  return new RegExp(`^([0-9a-fA-F]{8}-[0-9a-fA-F]{4}-${version2}[0-9a-fA-F]{3}-[89abAB][0-9a-fA-F]{3}-[0-9a-fA-F]{12})$`);
};
var email = /^(?:[A-Za-z0-9_'+\-]+\.)*[A-Za-z0-9_'+\-]*[A-Za-z0-9_+-]@(?:[A-Za-z0-9][A-Za-z0-9\-]*\.)+[A-Za-z]{2,}$/;
var _emoji = `^(?=[\\s\\S]*[\\p{Extended_Pictographic}\\p{Regional_Indicator}\\u20E3])[\\p{Extended_Pictographic}\\p{Emoji_Component}]+$`;
function emoji() {
  return new RegExp(_emoji, "u");
}
var ipv4 = /^(?:(?:25[0-5]|2[0-4][0-9]|1[0-9][0-9]|[1-9][0-9]|[0-9])\.){3}(?:25[0-5]|2[0-4][0-9]|1[0-9][0-9]|[1-9][0-9]|[0-9])$/;
var ipv6 = /^((([0-9a-fA-F]{1,4}:){6}|:(:[0-9a-fA-F]{1,4}){0,5}:|([0-9a-fA-F]{1,4}:){1,5}:|([0-9a-fA-F]{1,4}:){1,4}:[0-9a-fA-F]{1,4}:|([0-9a-fA-F]{1,4}:){1,3}(:[0-9a-fA-F]{1,4}){1,2}:|([0-9a-fA-F]{1,4}:){1,2}(:[0-9a-fA-F]{1,4}){1,3}:|[0-9a-fA-F]{1,4}:(:[0-9a-fA-F]{1,4}){1,4}:)([0-9a-fA-F]{1,4}:[0-9a-fA-F]{1,4}|((25[0-5]|2[0-4][0-9]|1[0-9][0-9]|[1-9]?[0-9])\.){3}(25[0-5]|2[0-4][0-9]|1[0-9][0-9]|[1-9]?[0-9]))|([0-9a-fA-F]{1,4}:){1,7}:|([0-9a-fA-F]{1,4}:){1,6}:[0-9a-fA-F]{1,4}|::([0-9a-fA-F]{1,4})?)$/;
var cidrv4 = /^((25[0-5]|2[0-4][0-9]|1[0-9][0-9]|[1-9][0-9]|[0-9])\.){3}(25[0-5]|2[0-4][0-9]|1[0-9][0-9]|[1-9][0-9]|[0-9])\/([0-9]|[1-2][0-9]|3[0-2])$/;
var cidrv6 = /^((([0-9a-fA-F]{1,4}:){6}|:(:[0-9a-fA-F]{1,4}){0,5}:|([0-9a-fA-F]{1,4}:){1,5}:|([0-9a-fA-F]{1,4}:){1,4}:[0-9a-fA-F]{1,4}:|([0-9a-fA-F]{1,4}:){1,3}(:[0-9a-fA-F]{1,4}){1,2}:|([0-9a-fA-F]{1,4}:){1,2}(:[0-9a-fA-F]{1,4}){1,3}:|[0-9a-fA-F]{1,4}:(:[0-9a-fA-F]{1,4}){1,4}:)([0-9a-fA-F]{1,4}:[0-9a-fA-F]{1,4}|((25[0-5]|2[0-4][0-9]|1[0-9][0-9]|[1-9]?[0-9])\.){3}(25[0-5]|2[0-4][0-9]|1[0-9][0-9]|[1-9]?[0-9]))|([0-9a-fA-F]{1,4}:){1,7}:|([0-9a-fA-F]{1,4}:){1,6}:[0-9a-fA-F]{1,4}|::([0-9a-fA-F]{1,4})?)\/(12[0-8]|1[01][0-9]|[1-9]?[0-9])$/;
var base64 = /^$|^(?:[0-9a-zA-Z+/]{4})*(?:(?:[0-9a-zA-Z+/]{2}==)|(?:[0-9a-zA-Z+/]{3}=))?$/;
var base64url = /^(?:[A-Za-z0-9_-]{4})*(?:[A-Za-z0-9_-]{2,3})?$/;
var httpProtocol = /^https?$/;
var e164 = /^\+[1-9]\d{6,14}$/;
var dateSource = `(?:(?:\\d\\d[2468][048]|\\d\\d[13579][26]|\\d\\d0[48]|[02468][048]00|[13579][26]00)-02-29|\\d{4}-(?:(?:0[13578]|1[02])-(?:0[1-9]|[12]\\d|3[01])|(?:0[469]|11)-(?:0[1-9]|[12]\\d|30)|(?:02)-(?:0[1-9]|1\\d|2[0-8])))`;
function anchor(source) {
  return new RegExp(`^${source}$`);
}
var date = /* @__PURE__ */ anchor(dateSource);
function timeSource(args) {
  const hhmm = `(?:[01]\\d|2[0-3]):[0-5]\\d`;
  const regex = typeof args.precision === "number" ? args.precision === -1 ? `${hhmm}` : args.precision === 0 ? `${hhmm}:[0-5]\\d` : `${hhmm}:[0-5]\\d\\.\\d{${args.precision}}` : args.seconds ? `${hhmm}:[0-5]\\d(?:\\.\\d+)?` : `${hhmm}(?::[0-5]\\d(?:\\.\\d+)?)?`;
  return regex;
}
function time(args) {
  return new RegExp(`^${timeSource(args)}$`);
}
function datetime(args) {
  const opts = ["Z"];
  if (args.offset)
    opts.push(`([+-](?:[01]\\d|2[0-3]):[0-5]\\d)`);
  const qualified = `${timeSource({ precision: args.precision, seconds: true })}(?:${opts.join("|")})`;
  const timeRegex = args.local ? `${qualified}|${timeSource({ precision: args.precision })}` : qualified;
  return new RegExp(`^${dateSource}T(?:${timeRegex})$`);
}
var anyString = /^[\s\S]{0,}$/;
var number = /^-?\d+(?:\.\d+)?$/;
var lowercase = /^[^A-Z]*$/;
var uppercase = /^[^a-z]*$/;

// node_modules/zod/v4/core/checks.js
var $ZodCheck = /* @__PURE__ */ $constructor("$ZodCheck", (inst, def) => {
  var _a3;
  inst._zod ?? (inst._zod = {});
  inst._zod.def = def;
  (_a3 = inst._zod).onattach ?? (_a3.onattach = []);
});
var _whenHasLength = (payload) => {
  const val = payload.value;
  return !nullish(val) && typeof val.length === "number";
};
var numericOriginMap = {
  number: "number",
  bigint: "bigint",
  object: "date"
};
var $ZodCheckLessThan = /* @__PURE__ */ $constructor("$ZodCheckLessThan", (inst, def) => {
  $ZodCheck.init(inst, def);
  const origin = numericOriginMap[typeof def.value];
  inst._zod.check = (payload) => {
    if (def.inclusive ? payload.value <= def.value : payload.value < def.value) {
      return;
    }
    payload.issues.push({
      origin: numericOriginMap[typeof payload.value] ?? origin,
      code: "too_big",
      maximum: typeof def.value === "object" ? def.value.getTime() : def.value,
      input: payload.value,
      inclusive: def.inclusive,
      inst,
      continue: !def.abort
    });
  };
});
var $ZodCheckGreaterThan = /* @__PURE__ */ $constructor("$ZodCheckGreaterThan", (inst, def) => {
  $ZodCheck.init(inst, def);
  const origin = numericOriginMap[typeof def.value];
  inst._zod.check = (payload) => {
    if (def.inclusive ? payload.value >= def.value : payload.value > def.value) {
      return;
    }
    payload.issues.push({
      origin: numericOriginMap[typeof payload.value] ?? origin,
      code: "too_small",
      minimum: typeof def.value === "object" ? def.value.getTime() : def.value,
      input: payload.value,
      inclusive: def.inclusive,
      inst,
      continue: !def.abort
    });
  };
});
var $ZodCheckMultipleOf = /* @__PURE__ */ $constructor("$ZodCheckMultipleOf", (inst, def) => {
  $ZodCheck.init(inst, def);
  inst._zod.check = (payload) => {
    if (typeof payload.value !== typeof def.value)
      throw new Error("Cannot mix number and bigint in multiple_of check.");
    const isMultiple = typeof payload.value === "bigint" ? (
      // `value % 0n` throws, and nothing is a multiple of zero — the number branch already fails this way via NaN
      def.value !== BigInt(0) && payload.value % def.value === BigInt(0)
    ) : floatSafeRemainder(payload.value, def.value) === 0;
    if (isMultiple)
      return;
    payload.issues.push({
      origin: typeof payload.value,
      code: "not_multiple_of",
      divisor: def.value,
      input: payload.value,
      inst,
      continue: !def.abort
    });
  };
});
var $ZodCheckNumberFormat = /* @__PURE__ */ $constructor("$ZodCheckNumberFormat", (inst, def) => {
  $ZodCheck.init(inst, def);
  def.format = def.format || "float64";
  const isInt = def.format?.includes("int");
  const origin = isInt ? "int" : "number";
  const [minimum, maximum] = NUMBER_FORMAT_RANGES[def.format];
  inst._zod.check = (payload) => {
    const input = payload.value;
    if (isInt) {
      if (!Number.isInteger(input)) {
        payload.issues.push({
          expected: origin,
          format: def.format,
          code: "invalid_type",
          continue: false,
          input,
          inst
        });
        return;
      }
      if (!Number.isSafeInteger(input)) {
        if (input > 0) {
          payload.issues.push({
            input,
            code: "too_big",
            maximum: Number.MAX_SAFE_INTEGER,
            note: "Integers must be within the safe integer range.",
            inst,
            origin,
            inclusive: true,
            continue: !def.abort
          });
        } else {
          payload.issues.push({
            input,
            code: "too_small",
            minimum: Number.MIN_SAFE_INTEGER,
            note: "Integers must be within the safe integer range.",
            inst,
            origin,
            inclusive: true,
            continue: !def.abort
          });
        }
        return;
      }
    }
    if (input < minimum) {
      payload.issues.push({
        origin: "number",
        input,
        code: "too_small",
        minimum,
        inclusive: true,
        inst,
        continue: !def.abort
      });
    }
    if (input > maximum) {
      payload.issues.push({
        origin: "number",
        input,
        code: "too_big",
        maximum,
        inclusive: true,
        inst,
        continue: !def.abort
      });
    }
  };
});
var $ZodCheckMaxLength = /* @__PURE__ */ $constructor("$ZodCheckMaxLength", (inst, def) => {
  var _a3;
  $ZodCheck.init(inst, def);
  (_a3 = inst._zod.def).when ?? (_a3.when = _whenHasLength);
  inst._zod.check = (payload) => {
    const input = payload.value;
    const units = input.length;
    const length = typeof input === "string" && units > def.maximum ? codePointLength(input) : units;
    if (length <= def.maximum)
      return;
    const origin = getLengthableOrigin(input);
    payload.issues.push({
      origin,
      code: "too_big",
      maximum: def.maximum,
      inclusive: true,
      input,
      inst,
      continue: !def.abort
    });
  };
});
var $ZodCheckMinLength = /* @__PURE__ */ $constructor("$ZodCheckMinLength", (inst, def) => {
  var _a3;
  $ZodCheck.init(inst, def);
  (_a3 = inst._zod.def).when ?? (_a3.when = _whenHasLength);
  inst._zod.check = (payload) => {
    const input = payload.value;
    const units = input.length;
    const length = typeof input === "string" && units >= def.minimum && units < def.minimum * 2 ? codePointLength(input) : units;
    if (length >= def.minimum)
      return;
    const origin = getLengthableOrigin(input);
    payload.issues.push({
      origin,
      code: "too_small",
      minimum: def.minimum,
      inclusive: true,
      input,
      inst,
      continue: !def.abort
    });
  };
});
var $ZodCheckLengthEquals = /* @__PURE__ */ $constructor("$ZodCheckLengthEquals", (inst, def) => {
  var _a3;
  $ZodCheck.init(inst, def);
  (_a3 = inst._zod.def).when ?? (_a3.when = _whenHasLength);
  inst._zod.check = (payload) => {
    const input = payload.value;
    const units = input.length;
    const length = typeof input === "string" && units >= def.length && units <= def.length * 2 ? codePointLength(input) : units;
    if (length === def.length)
      return;
    const origin = getLengthableOrigin(input);
    const tooBig = length > def.length;
    payload.issues.push({
      origin,
      ...tooBig ? { code: "too_big", maximum: def.length } : { code: "too_small", minimum: def.length },
      inclusive: true,
      exact: true,
      input: payload.value,
      inst,
      continue: !def.abort
    });
  };
});
var $ZodCheckStringFormat = /* @__PURE__ */ $constructor("$ZodCheckStringFormat", (inst, def) => {
  var _a3, _b;
  $ZodCheck.init(inst, def);
  if (def.pattern)
    (_a3 = inst._zod).check ?? (_a3.check = (payload) => {
      def.pattern.lastIndex = 0;
      if (def.pattern.test(payload.value))
        return;
      payload.issues.push({
        origin: "string",
        code: "invalid_format",
        format: def.format,
        input: payload.value,
        ...def.pattern ? { pattern: def.pattern.toString() } : {},
        inst,
        continue: !def.abort
      });
    });
  else
    (_b = inst._zod).check ?? (_b.check = () => {
    });
});
var $ZodCheckRegex = /* @__PURE__ */ $constructor("$ZodCheckRegex", (inst, def) => {
  $ZodCheckStringFormat.init(inst, def);
  inst._zod.check = (payload) => {
    def.pattern.lastIndex = 0;
    if (def.pattern.test(payload.value))
      return;
    payload.issues.push({
      origin: "string",
      code: "invalid_format",
      format: "regex",
      input: payload.value,
      pattern: def.pattern.toString(),
      inst,
      continue: !def.abort
    });
  };
});
var $ZodCheckLowerCase = /* @__PURE__ */ $constructor("$ZodCheckLowerCase", (inst, def) => {
  def.pattern ?? (def.pattern = lowercase);
  $ZodCheckStringFormat.init(inst, def);
});
var $ZodCheckUpperCase = /* @__PURE__ */ $constructor("$ZodCheckUpperCase", (inst, def) => {
  def.pattern ?? (def.pattern = uppercase);
  $ZodCheckStringFormat.init(inst, def);
});
var $ZodCheckIncludes = /* @__PURE__ */ $constructor("$ZodCheckIncludes", (inst, def) => {
  $ZodCheck.init(inst, def);
  const escapedRegex = escapeRegex(def.includes);
  const pattern = new RegExp(typeof def.position === "number" ? `^[\\s\\S]{${def.position},}${escapedRegex}` : escapedRegex);
  def.pattern = pattern;
  inst._zod.check = (payload) => {
    if (payload.value.includes(def.includes, def.position))
      return;
    payload.issues.push({
      origin: "string",
      code: "invalid_format",
      format: "includes",
      includes: def.includes,
      input: payload.value,
      inst,
      continue: !def.abort
    });
  };
});
var $ZodCheckStartsWith = /* @__PURE__ */ $constructor("$ZodCheckStartsWith", (inst, def) => {
  $ZodCheck.init(inst, def);
  const pattern = new RegExp(`^${escapeRegex(def.prefix)}.*`);
  def.pattern ?? (def.pattern = pattern);
  inst._zod.check = (payload) => {
    if (payload.value.startsWith(def.prefix))
      return;
    payload.issues.push({
      origin: "string",
      code: "invalid_format",
      format: "starts_with",
      prefix: def.prefix,
      input: payload.value,
      inst,
      continue: !def.abort
    });
  };
});
var $ZodCheckEndsWith = /* @__PURE__ */ $constructor("$ZodCheckEndsWith", (inst, def) => {
  $ZodCheck.init(inst, def);
  const pattern = new RegExp(`.*${escapeRegex(def.suffix)}$`);
  def.pattern ?? (def.pattern = pattern);
  inst._zod.check = (payload) => {
    if (payload.value.endsWith(def.suffix))
      return;
    payload.issues.push({
      origin: "string",
      code: "invalid_format",
      format: "ends_with",
      suffix: def.suffix,
      input: payload.value,
      inst,
      continue: !def.abort
    });
  };
});
var $ZodCheckOverwrite = /* @__PURE__ */ $constructor("$ZodCheckOverwrite", (inst, def) => {
  $ZodCheck.init(inst, def);
  inst._zod.check = (payload) => {
    payload.value = def.tx(payload.value);
  };
});

// node_modules/zod/v4/core/doc.js
var Doc = class {
  constructor(args = [], closed = {}) {
    this.content = [];
    this.indent = 0;
    this.args = args;
    this.closed = closed;
  }
  // the compiler catches a child's throw and keeps writing into this doc, so the indent has to unwind with it
  indented(fn) {
    this.indent += 1;
    try {
      fn(this);
    } finally {
      this.indent -= 1;
    }
  }
  write(arg) {
    if (typeof arg === "function") {
      arg(this, { execution: "sync" });
      arg(this, { execution: "async" });
      return;
    }
    const content = arg;
    const lines = content.split("\n").filter((x2) => x2);
    const minIndent = Math.min(...lines.map((x2) => x2.length - x2.trimStart().length));
    const dedented = lines.map((x2) => x2.slice(minIndent)).map((x2) => " ".repeat(this.indent * 2) + x2);
    for (const line of dedented) {
      this.content.push(line);
    }
  }
  compile() {
    const F = Function;
    const content = this?.content ?? [``];
    const factory = new F(...Object.keys(this.closed), `return function (${this.args.join(", ")}) {
${content.join("\n")}
};`);
    return factory(...Object.values(this.closed));
  }
};

// node_modules/zod/v4/core/versions.js
var version = {
  major: 4,
  minor: 7,
  patch: 4
};

// node_modules/zod/v4/core/schemas.js
var $ZodType = /* @__PURE__ */ $constructor("$ZodType", (inst, def) => {
  inst ?? (inst = {});
  inst._zod.def = def;
  inst._zod.bag = inst._zod.bag || {};
  inst._zod.version = version;
  const defChecks = inst._zod.def.checks;
  const checks = inst._zod.traits.has("$ZodCheck") ? [inst, ...defChecks ?? []] : defChecks?.length ? [...defChecks] : [];
  for (const ch of checks) {
    for (const fn of ch._zod.onattach) {
      fn(inst);
    }
  }
  if (checks.length) {
    const runChecks = (payload, checks2, ctx) => {
      if (payload.memo)
        return payload;
      let isAborted = aborted(payload);
      let asyncResult;
      for (const ch of checks2) {
        if (ch._zod.def.when) {
          if (explicitlyAborted(payload) || payload.stopped && ctx?.abortEarly)
            continue;
          const shouldRun = ch._zod.def.when(payload);
          if (!shouldRun)
            continue;
        } else if (isAborted) {
          payload.stopped = true;
          continue;
        }
        const currLen = payload.issues.length;
        const _2 = ch._zod.check(payload);
        if (_2 instanceof Promise) {
          if (ctx?.async === false)
            throw new $ZodAsyncError(_2);
          _2.catch(() => {
          });
        }
        if (asyncResult || _2 instanceof Promise) {
          asyncResult = (asyncResult ?? Promise.resolve()).then(async () => {
            await _2;
            const nextLen = payload.issues.length;
            if (nextLen === currLen)
              return;
            attachSchema(payload.issues, currLen, inst);
            if (!isAborted)
              isAborted = aborted(payload, currLen);
          });
          asyncResult.catch(() => {
          });
        } else {
          const nextLen = payload.issues.length;
          if (nextLen === currLen)
            continue;
          attachSchema(payload.issues, currLen, inst);
          if (!isAborted)
            isAborted = aborted(payload, currLen);
        }
      }
      if (asyncResult) {
        return asyncResult.then(() => {
          return payload;
        });
      }
      return payload;
    };
    const handleCanaryResult = (canary, payload, ctx) => {
      if (aborted(canary))
        return canary;
      const checkResult = runChecks(payload, checks, ctx);
      if (checkResult instanceof Promise) {
        if (ctx.async === false)
          throw new $ZodAsyncError(checkResult);
        return checkResult.then((checkResult2) => inst._zod.parse(checkResult2, ctx));
      }
      return inst._zod.parse(checkResult, ctx);
    };
    inst._zod.run = (payload, ctx) => {
      if (ctx.skipChecks) {
        return inst._zod.parse(payload, ctx);
      }
      if (ctx.direction === "backward") {
        const canary = inst._zod.parse({ value: payload.value, issues: [] }, { ...ctx, skipChecks: true });
        if (canary instanceof Promise) {
          return canary.then((canary2) => {
            return handleCanaryResult(canary2, payload, ctx);
          });
        }
        return handleCanaryResult(canary, payload, ctx);
      }
      const result = inst._zod.parse(payload, ctx);
      if (result instanceof Promise) {
        if (ctx.async === false)
          throw new $ZodAsyncError(result);
        return result.then((result2) => runChecks(result2, checks, ctx));
      }
      return runChecks(result, checks, ctx);
    };
  }
}, {
  // Wrappers extend this by installing a richer factory over it; reading it eagerly would defeat the laziness.
  get "~standard"() {
    return hide(this, "~standard", standardProps(this));
  },
  set "~standard"(value) {
    own(this, "~standard", value);
  }
});
var toStandardResult = (r, ctx) => r.issues.length ? { issues: r.issues.map((iss) => finalizeIssue(iss, ctx, config())) } : { value: r.value };
async function validateAsync2(inst, value) {
  const ctx = { async: true };
  return toStandardResult(await inst._zod.run({ value, issues: [] }, ctx), ctx);
}
function standardProps(inst) {
  return {
    validate: (value) => {
      const ctx = { async: false };
      try {
        const r = inst._zod.run({ value, issues: [] }, ctx);
        if (!(r instanceof Promise))
          return toStandardResult(r, ctx);
        r.catch(() => {
        });
      } catch (_2) {
      }
      return validateAsync2(inst, value);
    },
    vendor: "zod",
    version: 1
  };
}
var $ZodString = /* @__PURE__ */ $constructor("$ZodString", (inst, def) => {
  $ZodType.init(inst, def);
  inst._zod.pattern = def.pattern ?? anyString;
  inst._zod.parse = (payload, _2) => {
    if (def.coerce)
      try {
        payload.value = String(payload.value);
      } catch (_3) {
      }
    if (typeof payload.value === "string")
      return payload;
    payload.issues.push({
      expected: "string",
      code: "invalid_type",
      input: payload.value,
      inst
    });
    return payload;
  };
});
var $ZodStringFormat = /* @__PURE__ */ $constructor("$ZodStringFormat", (inst, def) => {
  $ZodCheckStringFormat.init(inst, def);
  $ZodString.init(inst, def);
});
var $ZodGUID = /* @__PURE__ */ $constructor("$ZodGUID", (inst, def) => {
  def.pattern ?? (def.pattern = guid);
  $ZodStringFormat.init(inst, def);
});
var $ZodUUID = /* @__PURE__ */ $constructor("$ZodUUID", (inst, def) => {
  if (def.version) {
    const versionMap = {
      v1: 1,
      v2: 2,
      v3: 3,
      v4: 4,
      v5: 5,
      v6: 6,
      v7: 7,
      v8: 8
    };
    const v = versionMap[def.version];
    if (v === void 0)
      throw new Error(`Invalid UUID version: "${def.version}"`);
    def.pattern ?? (def.pattern = uuid(v));
  } else
    def.pattern ?? (def.pattern = uuid());
  $ZodStringFormat.init(inst, def);
});
var $ZodEmail = /* @__PURE__ */ $constructor("$ZodEmail", (inst, def) => {
  def.pattern ?? (def.pattern = email);
  $ZodStringFormat.init(inst, def);
});
var URL_BAD_FORMAT = 1;
var URL_UNPARSEABLE = 2;
function canParseURL(input) {
  try {
    if (typeof URL !== "undefined" && typeof URL.canParse === "function")
      return URL.canParse(input);
    new URL(input);
    return true;
  } catch {
    return false;
  }
}
function validateURL(trimmed, def) {
  if (!("normalize" in def) && !("hostname" in def) && !("protocol" in def)) {
    return canParseURL(trimmed) || URL_UNPARSEABLE;
  }
  return parseURLObject(trimmed, def);
}
var backslashInAuthority = /^[^:]*:[/\\\t\n\r]*[^/\\?#]*\\/;
function parseURLObject(trimmed, def) {
  const bare = !def.normalize && def.protocol && !/^https?:\/\//i.test(trimmed);
  if (bare && def.protocol.source === httpProtocol.source)
    return URL_BAD_FORMAT;
  if (!def.normalize && trimmed.includes("\\") && backslashInAuthority.test(trimmed))
    return URL_BAD_FORMAT;
  try {
    const URLStatic = URL;
    const url = typeof URLStatic.parse === "function" ? URLStatic.parse(trimmed) : new URL(trimmed);
    if (!url)
      return URL_UNPARSEABLE;
    return bare && /^https?:$/.test(url.protocol) ? URL_BAD_FORMAT : url;
  } catch {
    return URL_UNPARSEABLE;
  }
}
var asciiTabOrNewline = /[\t\n\r]/g;
var hasAsciiTabOrNewline = /[\t\n\r]/;
function stripTabAndNewline(value) {
  return hasAsciiTabOrNewline.test(value) ? value.replace(asciiTabOrNewline, "") : value;
}
function urlHostnameOk(url, hostname) {
  hostname.lastIndex = 0;
  return hostname.test(url.hostname);
}
function urlProtocolOk(url, protocol) {
  protocol.lastIndex = 0;
  return protocol.test(url.protocol.endsWith(":") ? url.protocol.slice(0, -1) : url.protocol);
}
var $ZodURL = /* @__PURE__ */ $constructor("$ZodURL", (inst, def) => {
  $ZodStringFormat.init(inst, def);
  inst._zod.check = (payload) => {
    try {
      const trimmed = payload.value.trim();
      const url = validateURL(trimmed, def);
      if (url === URL_BAD_FORMAT) {
        payload.issues.push({
          code: "invalid_format",
          format: "url",
          note: "Invalid URL format",
          input: payload.value,
          inst,
          continue: !def.abort
        });
        return;
      }
      if (url === URL_UNPARSEABLE) {
        payload.issues.push({
          code: "invalid_format",
          format: "url",
          input: payload.value,
          inst,
          continue: !def.abort
        });
        return;
      }
      if (url === true) {
        payload.value = stripTabAndNewline(trimmed);
        return;
      }
      if (def.hostname && !urlHostnameOk(url, def.hostname)) {
        payload.issues.push({
          code: "invalid_format",
          format: "url",
          note: "Invalid hostname",
          pattern: def.hostname.source,
          input: payload.value,
          inst,
          continue: !def.abort
        });
      }
      if (def.protocol && !urlProtocolOk(url, def.protocol)) {
        payload.issues.push({
          code: "invalid_format",
          format: "url",
          note: "Invalid protocol",
          pattern: def.protocol.source,
          input: payload.value,
          inst,
          continue: !def.abort
        });
      }
      payload.value = def.normalize ? url.href : stripTabAndNewline(trimmed);
      return;
    } catch (_2) {
      payload.issues.push({
        code: "invalid_format",
        format: "url",
        input: payload.value,
        inst,
        continue: !def.abort
      });
    }
  };
});
var $ZodEmoji = /* @__PURE__ */ $constructor("$ZodEmoji", (inst, def) => {
  def.pattern ?? (def.pattern = emoji());
  $ZodStringFormat.init(inst, def);
});
var $ZodNanoID = /* @__PURE__ */ $constructor("$ZodNanoID", (inst, def) => {
  if (def.length !== void 0 && (!Number.isInteger(def.length) || def.length < 1))
    throw new Error(`Invalid nanoid length: ${def.length}`);
  def.pattern ?? (def.pattern = def.length === void 0 ? nanoid : nanoidOfLength(def.length));
  $ZodStringFormat.init(inst, def);
});
var $ZodCUID = /* @__PURE__ */ $constructor("$ZodCUID", (inst, def) => {
  def.pattern ?? (def.pattern = cuid);
  $ZodStringFormat.init(inst, def);
});
var $ZodCUID2 = /* @__PURE__ */ $constructor("$ZodCUID2", (inst, def) => {
  def.pattern ?? (def.pattern = cuid2);
  $ZodStringFormat.init(inst, def);
});
var $ZodULID = /* @__PURE__ */ $constructor("$ZodULID", (inst, def) => {
  def.pattern ?? (def.pattern = ulid);
  $ZodStringFormat.init(inst, def);
});
var $ZodXID = /* @__PURE__ */ $constructor("$ZodXID", (inst, def) => {
  def.pattern ?? (def.pattern = xid);
  $ZodStringFormat.init(inst, def);
});
var $ZodKSUID = /* @__PURE__ */ $constructor("$ZodKSUID", (inst, def) => {
  def.pattern ?? (def.pattern = ksuid);
  $ZodStringFormat.init(inst, def);
});
var $ZodISODateTime = /* @__PURE__ */ $constructor("$ZodISODateTime", (inst, def) => {
  def.pattern ?? (def.pattern = datetime(def));
  $ZodStringFormat.init(inst, def);
});
var $ZodISODate = /* @__PURE__ */ $constructor("$ZodISODate", (inst, def) => {
  def.pattern ?? (def.pattern = date);
  $ZodStringFormat.init(inst, def);
});
var $ZodISOTime = /* @__PURE__ */ $constructor("$ZodISOTime", (inst, def) => {
  def.pattern ?? (def.pattern = time(def));
  $ZodStringFormat.init(inst, def);
});
var $ZodISODuration = /* @__PURE__ */ $constructor("$ZodISODuration", (inst, def) => {
  def.pattern ?? (def.pattern = duration);
  $ZodStringFormat.init(inst, def);
});
var $ZodIPv4 = /* @__PURE__ */ $constructor("$ZodIPv4", (inst, def) => {
  def.pattern ?? (def.pattern = ipv4);
  $ZodStringFormat.init(inst, def);
});
var ipv6Alphabet = /^[0-9a-fA-F:.]+$/;
function isValidIPv6(value) {
  if (!ipv6Alphabet.test(value))
    return false;
  return canParseURL(`http://[${value}]`);
}
var $ZodIPv6 = /* @__PURE__ */ $constructor("$ZodIPv6", (inst, def) => {
  def.pattern ?? (def.pattern = ipv6);
  $ZodStringFormat.init(inst, def);
  inst._zod.check = (payload) => {
    if (!isValidIPv6(payload.value)) {
      payload.issues.push({
        code: "invalid_format",
        format: "ipv6",
        input: payload.value,
        inst,
        continue: !def.abort
      });
    }
  };
});
var $ZodCIDRv4 = /* @__PURE__ */ $constructor("$ZodCIDRv4", (inst, def) => {
  def.pattern ?? (def.pattern = cidrv4);
  $ZodStringFormat.init(inst, def);
});
function isValidCIDRv6(value) {
  const parts = value.split("/");
  if (parts.length !== 2)
    return false;
  const [address, prefix] = parts;
  if (!prefix)
    return false;
  const prefixNum = Number(prefix);
  if (`${prefixNum}` !== prefix)
    return false;
  if (!Number.isInteger(prefixNum) || prefixNum < 0 || prefixNum > 128)
    return false;
  return isValidIPv6(address);
}
var $ZodCIDRv6 = /* @__PURE__ */ $constructor("$ZodCIDRv6", (inst, def) => {
  def.pattern ?? (def.pattern = cidrv6);
  $ZodStringFormat.init(inst, def);
  inst._zod.check = (payload) => {
    if (!isValidCIDRv6(payload.value)) {
      payload.issues.push({
        code: "invalid_format",
        format: "cidrv6",
        input: payload.value,
        inst,
        continue: !def.abort
      });
    }
  };
});
function isValidBase64(data) {
  if (data === "")
    return true;
  if (/\s/.test(data))
    return false;
  if (data.length % 4 !== 0)
    return false;
  try {
    atob(data);
    return true;
  } catch {
    return false;
  }
}
var base64Charset = /^[0-9a-zA-Z+/]*={0,2}$/;
var $ZodBase64 = /* @__PURE__ */ $constructor("$ZodBase64", (inst, def) => {
  def.pattern ?? (def.pattern = base64Charset);
  $ZodStringFormat.init(inst, def);
  inst._zod.check = (payload) => {
    if (isValidBase64(payload.value))
      return;
    payload.issues.push({
      code: "invalid_format",
      format: "base64",
      input: payload.value,
      inst,
      continue: !def.abort
    });
  };
});
var base64urlCharset = /^[A-Za-z0-9_-]*$/;
function isValidBase64URL(data) {
  if (!base64urlCharset.test(data))
    return false;
  const base642 = data.replace(/[-_]/g, (c) => c === "-" ? "+" : "/");
  const padded = base642.padEnd(Math.ceil(base642.length / 4) * 4, "=");
  return isValidBase64(padded);
}
var $ZodBase64URL = /* @__PURE__ */ $constructor("$ZodBase64URL", (inst, def) => {
  def.pattern ?? (def.pattern = base64urlCharset);
  $ZodStringFormat.init(inst, def);
  inst._zod.check = (payload) => {
    if (isValidBase64URL(payload.value))
      return;
    payload.issues.push({
      code: "invalid_format",
      format: "base64url",
      input: payload.value,
      inst,
      continue: !def.abort
    });
  };
});
var $ZodE164 = /* @__PURE__ */ $constructor("$ZodE164", (inst, def) => {
  def.pattern ?? (def.pattern = e164);
  $ZodStringFormat.init(inst, def);
});
function isValidJWT(token, algorithm = null) {
  try {
    const tokensParts = token.split(".");
    if (tokensParts.length !== 3)
      return false;
    const [header] = tokensParts;
    if (!header)
      return false;
    const parsedHeader = JSON.parse(atob(header.replace(/-/g, "+").replace(/_/g, "/")));
    if ("typ" in parsedHeader && parsedHeader?.typ !== "JWT")
      return false;
    if (!parsedHeader.alg)
      return false;
    if (algorithm && (!("alg" in parsedHeader) || parsedHeader.alg !== algorithm))
      return false;
    return true;
  } catch {
    return false;
  }
}
var $ZodJWT = /* @__PURE__ */ $constructor("$ZodJWT", (inst, def) => {
  $ZodStringFormat.init(inst, def);
  inst._zod.check = (payload) => {
    if (isValidJWT(payload.value, def.alg))
      return;
    payload.issues.push({
      code: "invalid_format",
      format: "jwt",
      input: payload.value,
      inst,
      continue: !def.abort
    });
  };
});
var $ZodNumber = /* @__PURE__ */ $constructor("$ZodNumber", (inst, def) => {
  $ZodType.init(inst, def);
  inst._zod.pattern = number;
  inst._zod.parse = (payload, _ctx) => {
    if (def.coerce)
      try {
        payload.value = Number(payload.value);
      } catch (_2) {
      }
    const input = payload.value;
    if (typeof input === "number" && !Number.isNaN(input) && Number.isFinite(input)) {
      return payload;
    }
    const received = typeof input === "number" ? Number.isNaN(input) ? "NaN" : !Number.isFinite(input) ? String(input) : void 0 : void 0;
    payload.issues.push({
      expected: "number",
      code: "invalid_type",
      input,
      inst,
      ...received ? { received } : {}
    });
    return payload;
  };
});
var $ZodNumberFormat = /* @__PURE__ */ $constructor("$ZodNumberFormat", (inst, def) => {
  $ZodCheckNumberFormat.init(inst, def);
  $ZodNumber.init(inst, def);
});
var $ZodUnknown = /* @__PURE__ */ $constructor("$ZodUnknown", (inst, def) => {
  $ZodType.init(inst, def);
  inst._zod.parse = (payload) => payload;
});
var $ZodNever = /* @__PURE__ */ $constructor("$ZodNever", (inst, def) => {
  $ZodType.init(inst, def);
  inst._zod.parse = (payload, _ctx) => {
    payload.issues.push({
      expected: "never",
      code: "invalid_type",
      input: payload.value,
      inst
    });
    return payload;
  };
});
function capSize(inst, size) {
  const caps = sizeCaps(inst._zod.def.checks);
  if (!caps.length)
    return;
  const cap = Math.min(...caps.map((c) => c[0]));
  const parse2 = inst._zod.parse;
  inst._zod.parse = (payload, ctx) => {
    const n3 = size(payload.value);
    if (n3 > cap && ctx?.direction === "backward" === !!ctx?.skipChecks) {
      for (const [max, ch] of sizeCaps(inst._zod.def.checks)) {
        if (n3 > max && ch._zod.def.when(payload)) {
          const start = payload.issues.length;
          ch._zod.check(payload);
          payload.issues[start].continue = false;
          attachSchema(payload.issues, start, inst);
          return payload;
        }
      }
    }
    return parse2(payload, ctx);
  };
}
var arraySize = (input) => Array.isArray(input) ? input.length : -1;
function handleArrayResult(result, final, index2) {
  if (result.issues.length) {
    pushPrefixed(final.issues, index2, result.issues);
  }
  final.value[index2] = result.value;
}
var $ZodArray = /* @__PURE__ */ $constructor("$ZodArray", (inst, def) => {
  $ZodType.init(inst, def);
  const memo2 = globalConfig.memoizer;
  memo2?.attach(inst);
  inst._zod.parse = (payload, ctx) => {
    const input = payload.value;
    if (!Array.isArray(input)) {
      payload.issues.push({
        expected: "array",
        code: "invalid_type",
        input,
        inst
      });
      return payload;
    }
    payload.value = memo2 ? memo2.alloc(inst, payload, Array(input.length), ctx) : Array(input.length);
    const proms = [];
    const abortEarly = ctx?.abortEarly;
    for (let i = 0; i < input.length; i++) {
      const item = input[i];
      const result = def.element._zod.run({
        value: item,
        issues: []
      }, ctx);
      if (result instanceof Promise) {
        proms.push(result.then((result2) => handleArrayResult(result2, payload, i)));
      } else {
        handleArrayResult(result, payload, i);
        if (abortEarly && result.issues.length !== 0 && aborted(result)) {
          payload.stopped = true;
          break;
        }
      }
    }
    if (proms.length) {
      return Promise.all(proms).then(() => payload);
    }
    return payload;
  };
  capSize(inst, arraySize);
});
function handlePropertyResult(result, final, key, input, optin, optout) {
  const isPresent = key in input;
  const isOptionalOut = optout === "optional";
  if (!isPresent && isOptionalOut && optin === "optional") {
    return;
  }
  if (result.issues.length) {
    if (optin !== void 0 && isOptionalOut && !isPresent) {
      return;
    }
    pushPrefixed(final.issues, key, result.issues);
  }
  if (!isPresent && optin === void 0) {
    if (!result.issues.length) {
      final.issues.push({
        code: "invalid_type",
        expected: "nonoptional",
        input: void 0,
        path: [key]
      });
    }
    return;
  }
  if (result.value === void 0) {
    if (isPresent || optin === "defaulted" && !isOptionalOut) {
      final.value[key] = void 0;
    }
  } else {
    final.value[key] = result.value;
  }
}
var NO_SYMBOL_KEYS = [];
function normalizeDef(def) {
  const keys = Object.keys(def.shape);
  const ownSymbols = Object.getOwnPropertySymbols(def.shape);
  const symbolKeys = ownSymbols.length ? ownSymbols : NO_SYMBOL_KEYS;
  const allKeys = symbolKeys.length ? [...keys, ...symbolKeys] : keys;
  for (const k of allKeys) {
    if (!def.shape?.[k]?._zod?.traits?.has("$ZodType")) {
      throw new Error(`Invalid element at key "${String(k)}": expected a Zod schema`);
    }
  }
  const okeys = optionalKeys(def.shape);
  return {
    ...def,
    allKeys,
    symbolKeys,
    // string-only: handleCatchall matches it against `for...in`, which never yields a symbol
    keySet: new Set(keys),
    numKeys: keys.length,
    optionalKeys: new Set(okeys),
    inherited: allKeys.some((k) => k in Object.prototype)
  };
}
var normalizedDefs = /* @__PURE__ */ new WeakMap();
function normalized(def) {
  let value = normalizedDefs.get(def);
  if (!value) {
    value = normalizeDef(def);
    normalizedDefs.set(def, value);
  }
  return value;
}
function handleCatchall(proms, input, payload, ctx, def, inst, abortEarly) {
  const unrecognized = [];
  const keySet = def.keySet;
  const _catchall = def.catchall._zod;
  const t = _catchall.def.type;
  const optin = _catchall.optin;
  const optout = _catchall.optout;
  let seen = 0;
  for (const key in input) {
    if (abortEarly && payload.issues.length !== seen) {
      if (aborted(payload, seen)) {
        payload.stopped = true;
        break;
      }
      seen = payload.issues.length;
    }
    if (keySet.has(key))
      continue;
    if (key === "__proto__") {
      if (t === "never")
        unrecognized.push(key);
      continue;
    }
    if (t === "never") {
      unrecognized.push(key);
      continue;
    }
    const r = _catchall.run({ value: input[key], issues: [] }, ctx);
    if (r instanceof Promise) {
      proms.push(r.then((r2) => handlePropertyResult(r2, payload, key, input, optin, optout)));
    } else {
      handlePropertyResult(r, payload, key, input, optin, optout);
    }
  }
  if (unrecognized.length) {
    payload.issues.push({
      code: "unrecognized_keys",
      keys: unrecognized,
      input,
      inst,
      // Describes the shape of the input, not the validity of the parsed value, so it never aborts. The parse still fails; the schema's own checks just get to run first, and an enclosing intersection can reconcile the key against a sibling operand.
      continue: true
    });
  }
  if (!proms.length)
    return payload;
  return Promise.all(proms).then(() => {
    return payload;
  });
}
var $ZodObject = /* @__PURE__ */ $constructor("$ZodObject", (inst, def) => {
  $ZodType.init(inst, def);
  const desc = Object.getOwnPropertyDescriptor(def, "shape");
  const sh = desc?.get ? desc.get.raw : def.shape ?? {};
  if (sh) {
    const get = () => {
      const newSh = { ...sh };
      Object.defineProperty(def, "shape", { value: newSh });
      get.raw = newSh;
      return newSh;
    };
    get.raw = sh;
    Object.defineProperty(def, "shape", { get });
  }
  defineLazyInternal(inst, "propValues", (zod) => {
    const shape = zod.def.shape;
    const propValues = /* @__PURE__ */ Object.create(null);
    for (const key in shape) {
      const field = shape[key]._zod;
      if (field.values) {
        propValues[key] = new Set(field.values);
        if (field.optin !== void 0)
          propValues[key].add(void 0);
      }
    }
    return propValues;
  });
  const isObject2 = isObject;
  const catchall = def.catchall;
  let value;
  const memo2 = globalConfig.memoizer;
  memo2?.attach(inst);
  inst._zod.parse = (payload, ctx) => {
    value ?? (value = normalized(def));
    const input = payload.value;
    if (!isObject2(input)) {
      payload.issues.push({
        expected: "object",
        code: "invalid_type",
        input,
        inst
      });
      return payload;
    }
    payload.value = memo2 ? memo2.alloc(inst, payload, {}, ctx) : {};
    const proms = [];
    const { shape, inherited } = value;
    const abortEarly = ctx?.abortEarly;
    let seen = payload.issues.length;
    for (const key of value.allKeys) {
      if (abortEarly && payload.issues.length !== seen) {
        if (aborted(payload, seen)) {
          payload.stopped = true;
          break;
        }
        seen = payload.issues.length;
      }
      if (key === "__proto__")
        continue;
      const el = shape[key];
      const optin = el._zod.optin;
      const optout = el._zod.optout;
      const source = inherited && shadowsMember(key, optin) ? keySource(input, key) : input;
      const r = el._zod.run({ value: source[key], issues: [] }, ctx);
      if (r instanceof Promise) {
        proms.push(r.then((r2) => handlePropertyResult(r2, payload, key, source, optin, optout)));
      } else {
        handlePropertyResult(r, payload, key, source, optin, optout);
      }
    }
    if (!catchall) {
      return proms.length ? Promise.all(proms).then(() => payload) : payload;
    }
    return handleCatchall(proms, input, payload, ctx, value, inst, abortEarly === true);
  };
});
function keyIssues(payload, result, key, ctx, out) {
  let stop = false;
  for (const iss of result.issues) {
    if (iss.path)
      iss.path.unshift(key);
    else
      iss.path = [key];
    payload.issues.push(iss);
    if (iss.continue !== true)
      stop = true;
  }
  if (!stop || !ctx?.abortEarly)
    return false;
  payload.value = out;
  payload.stopped = true;
  return true;
}
function keyMissing(payload, key, ctx, out) {
  payload.issues.push({ code: "invalid_type", expected: "nonoptional", input: void 0, path: [key] });
  if (ctx?.abortEarly) {
    payload.value = out;
    payload.stopped = true;
    return true;
  }
  return false;
}
var $ZodObjectJIT = /* @__PURE__ */ $constructor("$ZodObjectJIT", (inst, def) => {
  $ZodObject.init(inst, def);
  const superParse = inst._zod.parse;
  const memo2 = globalConfig.memoizer;
  const generateFastpass = (shape) => {
    const { allKeys, symbolKeys: syms } = normalized(def);
    const doc = new Doc(["payload", "ctx"], {
      shape,
      inst,
      memo: memo2,
      syms,
      fail: keyIssues,
      missing: keyMissing,
      keySource
    });
    doc.write(`const input = payload.value;`);
    doc.write(memo2 ? `const newResult = memo.alloc(inst, payload, {}, ctx);` : `const newResult = {};`);
    for (let i = 0; i < allKeys.length; i++) {
      const key = allKeys[i];
      if (key === "__proto__")
        continue;
      const id = `key_${i}`;
      const k = typeof key === "symbol" ? `syms[${syms.indexOf(key)}]` : esc(key);
      const optin = shape[key]._zod.optin;
      const fail = `${id}.issues.length && fail(payload, ${id}, ${k}, ctx, newResult)`;
      const source = shadowsMember(key, optin) ? `keySource(input, ${k})` : "input";
      doc.write(`const ${id} = shape[${k}]._zod.run({ value: ${source}[${k}], issues: [] }, ctx);`);
      if (optin === void 0) {
        doc.write(`const ${id}_present = ${k} in ${source};
if (${id}.issues.length ? fail(payload, ${id}, ${k}, ctx, newResult) : !${id}_present && missing(payload, ${k}, ctx, newResult)) return payload;
if (${id}_present) newResult[${k}] = ${id}.value;`);
      } else if (shape[key]._zod.optout === "optional") {
        const assign = optin === "optional" ? `${id}_present` : `${id}.value !== undefined || ${id}_present`;
        doc.write(`const ${id}_present = ${k} in ${source};
if (!${id}.issues.length || ${id}_present) {
  if (${fail}) return payload;
  if (${assign}) newResult[${k}] = ${id}.value;
}`);
      } else {
        doc.write(`if (${fail}) return payload;`);
        doc.write(optin === "defaulted" ? `newResult[${k}] = ${id}.value;` : `if (${id}.value !== undefined || ${k} in ${source}) newResult[${k}] = ${id}.value;`);
      }
    }
    doc.write(`payload.value = newResult;`);
    doc.write(`return payload;`);
    return doc.compile();
  };
  let fastpass;
  let warm = globalConfig.jitWarmup ?? 2;
  const isObject2 = isObject;
  const jit = !globalConfig.jitless;
  const catchall = def.catchall;
  let value;
  inst._zod.parse = (payload, ctx) => {
    if (jit && ctx?.async === false && ctx.jitless !== true && (fastpass || warm-- <= 0 && allowsEval.value)) {
      const input = payload.value;
      if (!isObject2(input)) {
        payload.issues.push({
          expected: "object",
          code: "invalid_type",
          input,
          inst
        });
        return payload;
      }
      fastpass ?? (fastpass = generateFastpass(def.shape));
      payload = fastpass(payload, ctx);
      if (!catchall)
        return payload;
      value ?? (value = normalized(def));
      return handleCatchall([], input, payload, ctx, value, inst, ctx.abortEarly === true);
    }
    return superParse(payload, ctx);
  };
});
function handleUnionResults(results, final, inst, ctx) {
  for (const result of results) {
    if (result.issues.length === 0) {
      final.value = result.value;
      return final;
    }
  }
  let matched = results.filter((r) => !aborted(r));
  if (!matched.length) {
    matched = results.filter((r) => !r.aborted && r.issues.every((iss) => iss.continue !== void 0));
  }
  if (matched.length === 1) {
    final.value = matched[0].value;
    if (final.issues.length)
      matched[0].issues = [...final.issues, ...matched[0].issues];
    return matched[0];
  }
  final.issues.push({
    code: "invalid_union",
    input: final.value,
    inst,
    errors: results.map((result) => result.issues.map((iss) => finalizeIssue(iss, ctx, config())))
  });
  return final;
}
var $ZodUnion = /* @__PURE__ */ $constructor("$ZodUnion", (inst, def) => {
  $ZodType.init(inst, def);
  defineLazyInternal(inst, "optin", (zod) => zod.def.options.some((o) => o._zod.optin === "defaulted") ? "defaulted" : zod.def.options.some((o) => o._zod.optin !== void 0) ? "optional" : void 0);
  defineLazyInternal(inst, "optout", (zod) => zod.def.options.some((o) => o._zod.optout === "optional") ? "optional" : void 0);
  defineLazyInternal(inst, "values", (zod) => {
    if (zod.def.options.every((o) => o._zod.values)) {
      return new Set(zod.def.options.flatMap((option) => Array.from(option._zod.values)));
    }
    return void 0;
  });
  defineLazyInternal(inst, "pattern", (zod) => {
    if (zod.def.options.every((o) => o._zod.pattern)) {
      const patterns = zod.def.options.map((o) => o._zod.pattern);
      return new RegExp(`^(${patterns.map((p) => cleanRegex(p.source)).join("|")})$`);
    }
    return void 0;
  });
  const first = def.options.length === 1 ? def.options[0]._zod.run : null;
  inst._zod.parse = (payload, ctx) => {
    if (first) {
      return first(payload, ctx);
    }
    let async = false;
    const results = [];
    for (const option of def.options) {
      const result = option._zod.run({
        value: payload.value,
        issues: []
      }, ctx);
      if (result instanceof Promise)
        async = true;
      else if (result.issues.length === 0) {
        if (!async || !ctx.async) {
          if (async)
            void Promise.allSettled(results);
          if (payload.issues.length)
            result.issues = payload.issues;
          return result;
        }
        results.push(result);
        break;
      }
      results.push(result);
    }
    if (!async)
      return handleUnionResults(results, payload, inst, ctx);
    return Promise.all(results).then((results2) => {
      return handleUnionResults(results2, payload, inst, ctx);
    });
  };
});
function discriminatorMap(def) {
  const map = /* @__PURE__ */ new Map();
  for (const option of def.options) {
    const values = option._zod.propValues?.[def.discriminator];
    if (!values || values.size === 0)
      throw new Error(`Invalid discriminated union option at index "${def.options.indexOf(option)}"`);
    for (const value of values) {
      if (map.has(value)) {
        if (value !== void 0)
          throw new Error(`Duplicate discriminator value "${String(value)}"`);
        map.set(value, null);
      } else {
        map.set(value, option);
      }
    }
  }
  return map;
}
var $ZodDiscriminatedUnion = /* @__PURE__ */ $constructor("$ZodDiscriminatedUnion", (inst, def) => {
  def.inclusive = false;
  $ZodUnion.init(inst, def);
  const _super = inst._zod.parse;
  defineLazyInternal(inst, "propValues", (zod) => {
    const propValues = /* @__PURE__ */ Object.create(null);
    let undefinedCount = 0;
    for (const option of zod.def.options) {
      const pv = option._zod.propValues;
      if (!pv || Object.keys(pv).length === 0)
        throw new Error(`Invalid discriminated union option at index "${zod.def.options.indexOf(option)}"`);
      if (pv[zod.def.discriminator]?.has(void 0))
        undefinedCount++;
      for (const [k, v] of Object.entries(pv)) {
        propValues[k] ?? (propValues[k] = /* @__PURE__ */ new Set());
        for (const val of v) {
          propValues[k].add(val);
        }
      }
    }
    if (!zod.def.unionFallback && undefinedCount > 1)
      propValues[zod.def.discriminator]?.delete(void 0);
    return propValues;
  });
  def.options.forEach((option, i) => {
    const propShape = rawShape(option._zod.def);
    if (propShape && !Object.prototype.hasOwnProperty.call(propShape, def.discriminator)) {
      throw new Error(`Invalid discriminated union option at index "${i}"`);
    }
  });
  const disc = cached(() => discriminatorMap(def));
  const inherited = def.discriminator in Object.prototype;
  inst._zod.parse = (payload, ctx) => {
    const input = payload.value;
    if (!isObject(input)) {
      payload.issues.push({
        code: "invalid_type",
        expected: "object",
        input,
        inst
      });
      return payload;
    }
    const value = (inherited ? keySource(input, def.discriminator) : input)[def.discriminator];
    const opt = disc.value.get(value);
    if (opt && (value !== void 0 || ctx.direction !== "backward")) {
      return opt._zod.run(payload, ctx);
    }
    if (def.unionFallback || ctx.direction === "backward") {
      return _super(payload, ctx);
    }
    payload.issues.push({
      code: "invalid_union",
      errors: [],
      note: "No matching discriminator",
      discriminator: def.discriminator,
      options: Array.from(disc.value.keys()).filter((value2) => disc.value.get(value2) !== null),
      input,
      path: [def.discriminator],
      inst
    });
    return payload;
  };
});
var $ZodIntersection = /* @__PURE__ */ $constructor("$ZodIntersection", (inst, def) => {
  $ZodType.init(inst, def);
  inst._zod.parse = (payload, ctx) => {
    const input = payload.value;
    const left = def.left._zod.run({ value: input, issues: [] }, ctx);
    const right = def.right._zod.run({ value: input, issues: [] }, ctx);
    const async = left instanceof Promise || right instanceof Promise;
    if (async) {
      return Promise.all([left, right]).then(([left2, right2]) => {
        return handleIntersectionResults(payload, left2, right2, def.independent);
      });
    }
    return handleIntersectionResults(payload, left, right, def.independent);
  };
});
function mergeValues(a, b2, seen, independent) {
  if (a === b2 || Object.is(a, b2) || a instanceof Date && b2 instanceof Date && Object.is(+a, +b2)) {
    return { valid: true, data: a };
  }
  const isObj = isPlainObject(a) && isPlainObject(b2);
  if (!isObj && (!Array.isArray(a) || !Array.isArray(b2) || a.length !== b2.length)) {
    return independent ? { valid: true, data: b2 === void 0 ? a : b2 } : { valid: false, mergeErrorPath: [] };
  }
  const row = seen?.get(a);
  const prev = row instanceof Map ? row.get(b2) : row?.[0] === b2 ? row[1] : void 0;
  if (prev)
    return { valid: true, data: prev };
  const merged = isObj ? { ...a, ...b2 } : [];
  if (seen) {
    if (!row)
      seen.set(a, [b2, merged]);
    else if (row instanceof Map)
      row.set(b2, merged);
    else
      seen.set(a, new Map([row, [b2, merged]]));
  }
  if (isObj && Object.prototype.hasOwnProperty.call(merged, "__proto__"))
    delete merged.__proto__;
  const keys = isObj ? Object.keys(a) : void 0;
  const length = keys ? keys.length : a.length;
  for (let i = 0; i < length; i++) {
    const key = keys ? keys[i] : i;
    if (keys && (key === "__proto__" || !Object.prototype.propertyIsEnumerable.call(b2, key)))
      continue;
    const x2 = a[key];
    const y2 = b2[key];
    if (!seen && x2 !== y2 && x2 !== null && typeof x2 === "object")
      seen = /* @__PURE__ */ new Map([[a, [b2, merged]]]);
    const sharedValue = mergeValues(x2, y2, seen, independent);
    if (!sharedValue.valid) {
      return {
        valid: false,
        mergeErrorPath: [key, ...sharedValue.mergeErrorPath]
      };
    }
    merged[key] = sharedValue.data;
  }
  return { valid: true, data: merged };
}
function handleIntersectionResults(result, left, right, independent) {
  const unrecKeys = /* @__PURE__ */ new Map();
  let unrecIssue;
  const keyIssues2 = /* @__PURE__ */ new Map();
  const collect = (iss, side) => {
    let keys;
    if (independent)
      return false;
    if (iss.code === "unrecognized_keys" && !iss.path?.length) {
      unrecIssue ?? (unrecIssue = iss);
      keys = iss.keys;
    } else if (iss.code === "invalid_key" && iss.origin === "record" && iss.path?.length === 1) {
      const k = String(iss.path[0]);
      if (!keyIssues2.has(k))
        keyIssues2.set(k, iss);
      keys = [k];
    } else {
      return false;
    }
    for (const k of keys) {
      let flags = unrecKeys.get(k);
      if (!flags) {
        flags = {};
        unrecKeys.set(k, flags);
      }
      flags[side] = true;
      if (iss === unrecIssue)
        flags.u = true;
    }
    return true;
  };
  const n3 = result.issues.length;
  for (const iss of left.issues) {
    if (!collect(iss, "l"))
      result.issues.push(iss);
  }
  for (const iss of right.issues) {
    if (!collect(iss, "r"))
      result.issues.push(iss);
  }
  const stopped = left.aborted || left.stopped || right.aborted || right.stopped;
  const keep = stopped && result.issues.length === n3;
  const aggregated = [];
  const rejected = [];
  for (const [k, f] of unrecKeys) {
    if (!keep && (!f.l || !f.r))
      continue;
    if (f.u)
      aggregated.push(k);
    else if (keyIssues2.has(k))
      rejected.push(keyIssues2.get(k));
  }
  if (aggregated.length)
    result.issues.push({ ...unrecIssue, keys: aggregated });
  for (const iss of rejected)
    result.issues.push(iss);
  if (stopped)
    result.stopped = true;
  const merged = mergeValues(left.value, right.value, void 0, independent);
  if (!merged.valid) {
    if (stopped || aborted(result))
      return result;
    throw new Error(`Unmergable intersection. Error path: ${JSON.stringify(merged.mergeErrorPath)}`);
  }
  result.value = merged.data;
  return result;
}
var $ZodEnum = /* @__PURE__ */ $constructor("$ZodEnum", (inst, def) => {
  $ZodType.init(inst, def);
  const values = getEnumValues(def.entries);
  const valuesSet = new Set(values);
  inst._zod.values = valuesSet;
  defineLazyInternal(inst, "pattern", (zod) => {
    const patternValues = getEnumValues(zod.def.entries).filter((k) => propertyKeyTypes.has(typeof k));
    return new RegExp(patternValues.length ? `^(${patternValues.map((o) => escapeRegex(o.toString())).join("|")})$` : "^[^\\s\\S]$");
  });
  inst._zod.parse = (payload, _ctx) => {
    const input = payload.value;
    if (valuesSet.has(input)) {
      return payload;
    }
    payload.issues.push({
      code: "invalid_value",
      values,
      input,
      inst
    });
    return payload;
  };
});
var $ZodLiteral = /* @__PURE__ */ $constructor("$ZodLiteral", (inst, def) => {
  $ZodType.init(inst, def);
  const values = new Set(def.values);
  inst._zod.values = values;
  defineLazyInternal(inst, "pattern", (zod) => {
    const vals = zod.def.values;
    return new RegExp(vals.length ? `^(${vals.map((o) => typeof o === "string" ? escapeRegex(o) : o ? escapeRegex(o.toString()) : String(o)).join("|")})$` : "^[^\\s\\S]$");
  });
  inst._zod.parse = (payload, _ctx) => {
    const input = payload.value;
    if (values.has(input)) {
      return payload;
    }
    payload.issues.push({
      code: "invalid_value",
      values: def.values,
      input,
      inst
    });
    return payload;
  };
});
var $ZodTransform = /* @__PURE__ */ $constructor("$ZodTransform", (inst, def) => {
  $ZodType.init(inst, def);
  inst._zod.optin = "optional";
  globalConfig.memoizer?.guard(inst);
  inst._zod.parse = (payload, ctx) => {
    if (ctx.direction === "backward") {
      throw new $ZodEncodeError(inst.constructor.name);
    }
    const start = payload.issues.length;
    const _out = def.transform(payload.value, payload);
    if (ctx.async) {
      const output = _out instanceof Promise ? _out : Promise.resolve(_out);
      return output.then((output2) => {
        payload.value = output2;
        if (payload.issues.length !== start)
          ownPaths(payload.issues, start);
        return payload;
      });
    }
    if (_out instanceof Promise) {
      throw new $ZodAsyncError(_out);
    }
    payload.value = _out;
    if (payload.issues.length !== start)
      ownPaths(payload.issues, start);
    return payload;
  };
});
function handleOptionalResult(payload, result) {
  payload.value = result.issues.length ? void 0 : result.value;
  return payload;
}
var $ZodOptional = /* @__PURE__ */ $constructor("$ZodOptional", (inst, def) => {
  $ZodType.init(inst, def);
  defineLazyInternal(inst, "optin", (zod) => zod.def.innerType._zod.optin === "defaulted" ? "defaulted" : "optional");
  inst._zod.optout = "optional";
  defineLazyInternal(inst, "values", (zod) => {
    const values = zod.def.innerType._zod.values;
    return values ? /* @__PURE__ */ new Set([...values, void 0]) : void 0;
  });
  defineLazyInternal(inst, "pattern", (zod) => {
    const pattern = zod.def.innerType._zod.pattern;
    return pattern ? new RegExp(`^(${cleanRegex(pattern.source)})?$`) : void 0;
  });
  inst._zod.parse = (payload, ctx) => {
    if (payload.value === void 0) {
      if (def.innerType._zod.optin !== "defaulted")
        return payload;
      const result = def.innerType._zod.run({ value: payload.value, issues: [] }, ctx);
      if (result instanceof Promise)
        return result.then((result2) => handleOptionalResult(payload, result2));
      return handleOptionalResult(payload, result);
    }
    return def.innerType._zod.run(payload, ctx);
  };
});
var $ZodExactOptional = /* @__PURE__ */ $constructor("$ZodExactOptional", (inst, def) => {
  $ZodOptional.init(inst, def);
  defineLazyInternal(inst, "values", (zod) => zod.def.innerType._zod.values);
  defineLazyInternal(inst, "pattern", (zod) => zod.def.innerType._zod.pattern);
  inst._zod.parse = (payload, ctx) => {
    return def.innerType._zod.run(payload, ctx);
  };
});
var $ZodNullable = /* @__PURE__ */ $constructor("$ZodNullable", (inst, def) => {
  $ZodType.init(inst, def);
  defineLazyInternal(inst, "optin", (zod) => zod.def.innerType._zod.optin);
  defineLazyInternal(inst, "optout", (zod) => zod.def.innerType._zod.optout);
  defineLazyInternal(inst, "pattern", (zod) => {
    const pattern = zod.def.innerType._zod.pattern;
    return pattern ? new RegExp(`^(${cleanRegex(pattern.source)}|null)$`) : void 0;
  });
  defineLazyInternal(inst, "values", (zod) => {
    return zod.def.innerType._zod.values ? /* @__PURE__ */ new Set([...zod.def.innerType._zod.values, null]) : void 0;
  });
  inst._zod.parse = (payload, ctx) => {
    if (payload.value === null)
      return payload;
    return def.innerType._zod.run(payload, ctx);
  };
});
var $ZodDefault = /* @__PURE__ */ $constructor("$ZodDefault", (inst, def) => {
  $ZodType.init(inst, def);
  inst._zod.optin = "defaulted";
  defineLazyInternal(inst, "values", (zod) => zod.def.innerType._zod.values);
  inst._zod.parse = (payload, ctx) => {
    if (ctx.direction === "backward") {
      return def.innerType._zod.run(payload, ctx);
    }
    if (payload.value === void 0) {
      payload.value = def.defaultValue;
      return payload;
    }
    const result = def.innerType._zod.run(payload, ctx);
    if (result instanceof Promise) {
      return result.then((result2) => handleDefaultResult(result2, def));
    }
    return handleDefaultResult(result, def);
  };
});
function handleDefaultResult(payload, def) {
  if (payload.value === void 0) {
    payload.value = def.defaultValue;
  }
  return payload;
}
var $ZodPrefault = /* @__PURE__ */ $constructor("$ZodPrefault", (inst, def) => {
  $ZodType.init(inst, def);
  inst._zod.optin = "defaulted";
  defineLazyInternal(inst, "values", (zod) => zod.def.innerType._zod.values);
  inst._zod.parse = (payload, ctx) => {
    if (ctx.direction === "backward") {
      return def.innerType._zod.run(payload, ctx);
    }
    if (payload.value === void 0) {
      payload.value = def.defaultValue;
    }
    return def.innerType._zod.run(payload, ctx);
  };
});
var $ZodNonOptional = /* @__PURE__ */ $constructor("$ZodNonOptional", (inst, def) => {
  $ZodType.init(inst, def);
  defineLazyInternal(inst, "values", (zod) => {
    const v = zod.def.innerType._zod.values;
    return v ? new Set([...v].filter((x2) => x2 !== void 0)) : void 0;
  });
  inst._zod.parse = (payload, ctx) => {
    const result = def.innerType._zod.run(payload, ctx);
    if (result instanceof Promise) {
      return result.then((result2) => handleNonOptionalResult(result2, inst));
    }
    return handleNonOptionalResult(result, inst);
  };
});
function handleNonOptionalResult(payload, inst) {
  if (!payload.issues.length && payload.value === void 0) {
    payload.issues.push({
      code: "invalid_type",
      expected: "nonoptional",
      input: payload.value,
      inst
    });
  }
  return payload;
}
function handleCatchResult(payload, result, def, ctx) {
  if (!result.issues.length) {
    payload.value = result.value;
    if (result.memo)
      payload.memo = true;
    return payload;
  }
  payload.value = def.catchValue({
    ...result,
    value: payload.value,
    error: {
      issues: result.issues.map((iss) => finalizeIssue(iss, ctx, config()))
    },
    input: payload.value
  });
  return payload;
}
var $ZodCatch = /* @__PURE__ */ $constructor("$ZodCatch", (inst, def) => {
  $ZodType.init(inst, def);
  defineLazyInternal(inst, "optin", (zod) => zod.def.innerType._zod.optin === "defaulted" ? "defaulted" : "optional");
  defineLazyInternal(inst, "optout", (zod) => zod.def.innerType._zod.optout);
  defineLazyInternal(inst, "values", (zod) => zod.def.innerType._zod.values);
  inst._zod.parse = (payload, ctx) => {
    if (ctx.direction === "backward") {
      return def.innerType._zod.run(payload, ctx);
    }
    const result = def.innerType._zod.run({ value: payload.value, issues: [] }, ctx);
    if (result instanceof Promise) {
      return result.then((result2) => handleCatchResult(payload, result2, def, ctx));
    }
    return handleCatchResult(payload, result, def, ctx);
  };
});
var $ZodPipe = /* @__PURE__ */ $constructor("$ZodPipe", (inst, def) => {
  $ZodType.init(inst, def);
  defineLazyInternal(inst, "values", (zod) => zod.def.in._zod.values);
  defineLazyInternal(inst, "optin", (zod) => zod.def.in._zod.optin);
  defineLazyInternal(inst, "optout", (zod) => zod.def.out._zod.optout);
  defineLazyInternal(inst, "propValues", (zod) => zod.def.in._zod.propValues);
  inst._zod.parse = (payload, ctx) => {
    if (ctx.direction === "backward") {
      const right = def.out._zod.run(payload, ctx);
      if (right instanceof Promise) {
        return right.then((right2) => handlePipeResult(right2, def.in, ctx));
      }
      return handlePipeResult(right, def.in, ctx);
    }
    const left = def.in._zod.run(payload, ctx);
    if (left instanceof Promise) {
      return left.then((left2) => handlePipeResult(left2, def.out, ctx));
    }
    return handlePipeResult(left, def.out, ctx);
  };
});
function handlePipeResult(left, next, ctx) {
  if (left.stopped || left.issues.some((iss) => iss.code !== "unrecognized_keys")) {
    left.aborted = true;
    return left;
  }
  return next._zod.run({ value: left.value, issues: left.issues }, ctx);
}
var $ZodReadonly = /* @__PURE__ */ $constructor("$ZodReadonly", (inst, def) => {
  $ZodType.init(inst, def);
  defineLazyInternal(inst, "propValues", (zod) => zod.def.innerType._zod.propValues);
  defineLazyInternal(inst, "values", (zod) => zod.def.innerType._zod.values);
  defineLazyInternal(inst, "optin", (zod) => zod.def.innerType?._zod?.optin);
  defineLazyInternal(inst, "optout", (zod) => zod.def.innerType?._zod?.optout);
  inst._zod.parse = (payload, ctx) => {
    if (ctx.direction === "backward") {
      return def.innerType._zod.run(payload, ctx);
    }
    const result = def.innerType._zod.run(payload, ctx);
    if (result instanceof Promise) {
      return result.then(handleReadonlyResult);
    }
    return handleReadonlyResult(result);
  };
});
function handleReadonlyResult(payload) {
  if (!payload.memo && !payload.issues.length)
    payload.value = Object.freeze(payload.value);
  return payload;
}
var $ZodCustom = /* @__PURE__ */ $constructor("$ZodCustom", (inst, def) => {
  $ZodCheck.init(inst, def);
  $ZodType.init(inst, def);
  inst._zod.parse = (payload, _2) => {
    return payload;
  };
  inst._zod.check = (payload) => {
    const input = payload.value;
    const r = def.fn(input);
    if (r instanceof Promise) {
      return r.then((r2) => handleRefineResult(r2, payload, input, inst));
    }
    handleRefineResult(r, payload, input, inst);
    return;
  };
});
function handleRefineResult(result, payload, input, inst) {
  if (!result) {
    const _iss = {
      code: "custom",
      input,
      inst,
      // incorporates params.error into issue reporting
      path: [...inst._zod.def.path ?? []],
      // incorporates params.error into issue reporting
      continue: !inst._zod.def.abort
      // params: inst._zod.def.params,
    };
    if (inst._zod.def.params)
      _iss.params = inst._zod.def.params;
    payload.issues.push(issue(_iss));
  }
}

// node_modules/zod/v4/core/memoizer.js
var $ZodCyclicError = class extends Error {
  constructor() {
    super(`Cannot parse a reference cycle that closes through a transform`);
    this.name = "ZodCyclicError";
  }
};
var STATE = "~memo";
var NO_ISSUES = [];
function isRef(value) {
  return value !== null && typeof value === "object";
}
function record(issues, start, live) {
  if (issues.length <= start)
    return live ? issues : NO_ISSUES;
  const out = [];
  for (let i = start; i < issues.length; i++) {
    const iss = issues[i];
    out.push(iss.path ? iss : { ...iss }, iss.path ? iss.path.length : 0);
  }
  return out;
}
function replay(rec, into, cyclic) {
  const kept = cyclic ? /* @__PURE__ */ new Set() : void 0;
  for (let i = 0; i < rec.length && typeof rec[i + 1] === "number"; i += 2) {
    const iss = rec[i];
    const len = rec[i + 1];
    if (kept && len > 1) {
      const kind2 = `${iss.continue}${iss.code === "unrecognized_keys"}`;
      if (kept.has(kind2))
        continue;
      kept.add(kind2);
    }
    into.push(iss.path ? { ...iss, path: iss.path.slice(iss.path.length - len) } : { ...iss });
  }
}
function blockedOn(from, target) {
  if (from && target.waiters?.has(from))
    return false;
  const seen = /* @__PURE__ */ new Set();
  const pending = [from];
  while (pending.length) {
    for (let link = pending.pop(); link && !seen.has(link); link = link.up) {
      if (link === target)
        return true;
      seen.add(link);
      if (link.waiters)
        for (const waiter of link.waiters)
          pending.push(waiter);
    }
  }
  return false;
}
function waitFor(hit, link, up, payload, state) {
  if (up) {
    link.waiters ?? (link.waiters = /* @__PURE__ */ new Set());
    link.waiters.add(up);
  }
  return link.done.then(() => {
    replay(hit.issues, payload.issues, state.backEdges);
    if (hit.stopped)
      payload.stopped = true;
    return payload;
  });
}
var deps = [];
var lows = [];
function skip(to) {
  for (let i = open.length - 1; i > to; ) {
    const d = deps[i];
    const lo = lows[i];
    if (d === to || lo === to)
      return;
    if (lo > to) {
      lows[i] = to;
      i = lo;
    } else if (d > to)
      i = d;
    else {
      deps[i] = to;
      lows[i] ?? (lows[i] = to);
      i--;
    }
  }
}
function failed(issues, inst) {
  return issues.length > 0 && (typeof issues[1] === "number" || issues[0].schema === inst);
}
function rest(entry) {
  let d = entry.dep;
  while (d && Array.isArray(d.issues)) {
    if (failed(d.issues, d.inst))
      return null;
    entry.dep = d.dep;
    entry = d;
    d = d.dep;
  }
  return d;
}
var recursive = /* @__PURE__ */ new WeakMap();
var NONE = 0;
var ASSUMED = 1;
var PROVEN = 2;
function isRecursive(inst, stack, resolve) {
  const cached2 = recursive.get(inst);
  if (cached2 !== void 0)
    return cached2 ? PROVEN : NONE;
  const walked = stack.get(inst);
  if (walked !== void 0)
    return walked;
  stack.set(inst, PROVEN);
  let result = NONE;
  const check = (child) => {
    if (result !== PROVEN && child?._zod) {
      const answer2 = isRecursive(child, stack, resolve);
      if (answer2 > result)
        result = answer2;
    }
  };
  const shape = (sh, spread) => {
    let answer2 = NONE;
    for (const key of Reflect.ownKeys(sh)) {
      const desc = Object.getOwnPropertyDescriptor(sh, key);
      if (!desc)
        continue;
      if (spread && !desc.enumerable)
        continue;
      const child = desc.get ? ASSUMED : desc.value?._zod ? isRecursive(desc.value, stack, resolve) : NONE;
      if (child > answer2)
        answer2 = child;
    }
    return answer2;
  };
  const merge2 = (answer2) => {
    if (answer2 > result)
      result = answer2;
  };
  const def = inst._zod.def;
  const kind2 = def.type;
  switch (kind2) {
    case "object": {
      const raw = rawShape(def);
      merge2(raw ? shape(raw, true) : ASSUMED);
      check(def.catchall);
      break;
    }
    case "array":
      check(def.element);
      break;
    case "tuple":
      for (const el of def.items)
        check(el);
      check(def.rest);
      break;
    case "record":
    case "map":
      check(def.keyType);
      check(def.valueType);
      break;
    case "set":
      check(def.valueType);
      break;
    case "union":
      for (const el of def.options)
        check(el);
      break;
    case "intersection":
      check(def.left);
      check(def.right);
      break;
    case "optional":
    case "nullable":
    case "default":
    case "prefault":
    case "catch":
    case "readonly":
    case "nonoptional":
    case "promise":
    case "success":
      check(def.innerType);
      break;
    case "pipe":
      check(def.in);
      check(def.out);
      break;
    case "function":
      check(def.input);
      check(def.output);
      break;
    // `$ZodLazy` caches its inner on the def, so a resolved edge is followed exactly
    case "lazy": {
      const inner = def._cachedInner ?? (resolve ? inst._zod.innerType : void 0);
      merge2(inner ? isRecursive(inner, stack, false) : ASSUMED);
      break;
    }
    // a leaf by choice: `parts` are regex fragments, not data positions
    case "template_literal":
    // leaves
    case "string":
    case "number":
    case "int":
    case "boolean":
    case "bigint":
    case "symbol":
    case "undefined":
    case "null":
    case "void":
    case "never":
    case "any":
    case "unknown":
    case "date":
    case "nan":
    case "enum":
    case "literal":
    case "file":
    case "transform":
    case "custom":
      break;
    default: {
      kind2;
      for (const key in def) {
        const desc = Object.getOwnPropertyDescriptor(def, key);
        if (!desc || desc.get)
          continue;
        const value = desc.value;
        if (!value || typeof value !== "object")
          continue;
        if (value._zod)
          check(value);
        else if (Array.isArray(value))
          for (const el of value)
            check(el);
      }
    }
  }
  const answer = settle(inst, result);
  if (answer === ASSUMED)
    stack.set(inst, answer);
  else
    stack.delete(inst);
  return answer;
}
function walk(inst) {
  try {
    return isRecursive(inst, /* @__PURE__ */ new Map(), false);
  } catch {
    return ASSUMED;
  }
}
function settle(inst, answer) {
  if (answer !== ASSUMED)
    recursive.set(inst, answer === PROVEN);
  return answer;
}
function bucketFor(buckets, inst) {
  let bucket = buckets.get(inst);
  if (!bucket) {
    bucket = /* @__PURE__ */ new WeakMap();
    buckets.set(inst, bucket);
  }
  return bucket;
}
var handoff;
var open = [];
var memo = {
  alloc(_inst, payload, empty) {
    const bucket = handoff;
    if (!bucket)
      return empty;
    handoff = void 0;
    const entry = { value: empty, issues: open.length };
    bucket.set(payload.value, entry);
    open.push(entry);
    return empty;
  },
  guard(inst) {
    var _a3;
    (_a3 = inst._zod).deferred ?? (_a3.deferred = []);
    inst._zod.deferred.push(() => {
      const base = inst._zod.parse;
      const wrapped = (payload, ctx) => {
        if (ctx.direction !== "backward" && isBackEdge(ctx, payload.value))
          throw new $ZodCyclicError();
        return base(payload, ctx);
      };
      inst._zod.parse = wrapped;
      if (inst._zod.run === base)
        inst._zod.run = wrapped;
    });
  },
  attach(inst) {
    var _a3;
    let isRecursiveInst;
    let rechecked = false;
    let lastBuckets;
    let lastBucket;
    (_a3 = inst._zod).deferred ?? (_a3.deferred = []);
    inst._zod.deferred.push(() => {
      const base = inst._zod.parse;
      const wrapped = (payload, ctx) => {
        if (isRecursiveInst === void 0) {
          const walked = walk(inst);
          if (walked === NONE) {
            inst._zod.parse = base;
            if (inst._zod.run === wrapped)
              inst._zod.run = base;
            return base(payload, ctx);
          }
          if (walked === PROVEN || rechecked)
            isRecursiveInst = true;
          else
            rechecked = true;
        }
        const input = payload.value;
        if (!isRef(input))
          return base(payload, ctx);
        let state = ctx[STATE];
        if (!state) {
          state = { buckets: /* @__PURE__ */ new WeakMap(), unchecked: void 0, backEdges: void 0 };
          ctx[STATE] = state;
        }
        if (ctx.skipChecks)
          state.unchecked ?? (state.unchecked = /* @__PURE__ */ new WeakMap());
        const buckets = ctx.skipChecks ? state.unchecked : state.buckets;
        if (lastBuckets !== buckets) {
          lastBuckets = buckets;
          lastBucket = bucketFor(buckets, inst);
        }
        const bucket = lastBucket;
        const hit = bucket.get(input);
        if (hit) {
          const issues = hit.issues;
          const on = !Array.isArray(issues) ? hit : failed(issues, inst) ? void 0 : rest(hit);
          if (on !== null) {
            payload.value = hit.value;
            if (typeof on?.issues === "number")
              skip(on.issues);
            if (on !== hit) {
              replay(issues, payload.issues, state.backEdges);
              if (hit.stopped)
                payload.stopped = true;
            } else if (typeof issues !== "number" && !blockedOn(ctx["~link"], issues)) {
              return waitFor(hit, issues, ctx["~link"], payload, state);
            } else {
              payload.memo = true;
              state.backEdges ?? (state.backEdges = /* @__PURE__ */ new WeakSet());
              state.backEdges.add(hit.value);
              if (inst._zod.run !== wrapped)
                hit.inst = inst;
            }
            return payload;
          }
        }
        let link;
        if (ctx.async) {
          link = { up: ctx["~link"], done: void 0, waiters: void 0 };
          ctx = { ...ctx, "~link": link };
        }
        handoff = bucket;
        const depth = open.length;
        const start = payload.issues.length;
        let result;
        try {
          result = base(payload, ctx);
        } catch (e) {
          open.length = deps.length = lows.length = depth;
          throw e;
        } finally {
          handoff = void 0;
        }
        const entry = open.length > depth ? open.pop() : void 0;
        const d = deps[depth];
        if (d !== void 0) {
          deps[depth] = lows[depth] = void 0;
          if (entry)
            entry.dep = open[d];
        }
        if (result instanceof Promise) {
          const done = result.then((r) => {
            if (entry) {
              entry.issues = record(r.issues, start, (entry.dep || entry.inst) && inst._zod.run !== wrapped);
              if (r.stopped)
                entry.stopped = true;
            }
            return r;
          });
          if (entry && link) {
            link.done = done;
            entry.issues = link;
          }
          return done;
        }
        if (entry) {
          entry.issues = record(result.issues, start, (entry.dep || entry.inst) && inst._zod.run !== wrapped);
          if (result.stopped)
            entry.stopped = true;
        }
        return result;
      };
      inst._zod.parse = wrapped;
      if (inst._zod.run === base)
        inst._zod.run = wrapped;
    });
  }
};
function memoizer() {
  return memo;
}
function isBackEdge(ctx, value) {
  const backEdges = ctx[STATE]?.backEdges;
  return backEdges !== void 0 && isRef(value) && backEdges.has(value);
}

// node_modules/zod/v4/locales/en.js
var error = () => {
  const Sizable = {
    string: { unit: "characters", verb: "to have" },
    file: { unit: "bytes", verb: "to have" },
    array: { unit: "items", verb: "to have" },
    set: { unit: "items", verb: "to have" },
    map: { unit: "entries", verb: "to have" }
  };
  function getSizing(origin) {
    return Sizable[origin] ?? null;
  }
  const FormatDictionary = {
    regex: "input",
    email: "email address",
    url: "URL",
    emoji: "emoji",
    uuid: "UUID",
    uuidv4: "UUIDv4",
    uuidv6: "UUIDv6",
    nanoid: "nanoid",
    guid: "GUID",
    cuid: "cuid",
    cuid2: "cuid2",
    ulid: "ULID",
    xid: "XID",
    ksuid: "KSUID",
    datetime: "ISO datetime",
    date: "ISO date",
    time: "ISO time",
    duration: "ISO duration",
    ipv4: "IPv4 address",
    ipv6: "IPv6 address",
    mac: "MAC address",
    cidrv4: "IPv4 range",
    cidrv6: "IPv6 range",
    base64: "base64-encoded string",
    base64url: "base64url-encoded string",
    json_string: "JSON string",
    e164: "E.164 number",
    currency_code: "currency code",
    credit_card: "credit card number",
    iban: "IBAN",
    jwt: "JWT",
    template_literal: "input"
  };
  const TypeDictionary = {
    // Compatibility: "nan" -> "NaN" for display
    nan: "NaN"
    // All other type names omitted - they fall back to raw values via ?? operator
  };
  function getTypeName(type, input) {
    if (type === "number" && typeof input === "number" && !Number.isFinite(input)) {
      return String(input);
    }
    return TypeDictionary[type] ?? type;
  }
  return (issue2) => {
    switch (issue2.code) {
      case "invalid_type": {
        const expected = getTypeName(issue2.expected);
        const receivedType = parsedType(issue2.input);
        const received = getTypeName(receivedType, issue2.input);
        return `Invalid input: expected ${expected}, received ${received}`;
      }
      case "invalid_value":
        if (issue2.values.length === 1)
          return `Invalid input: expected ${stringifyPrimitive(issue2.values[0])}`;
        return `Invalid option: expected one of ${joinValues(issue2.values, "|")}`;
      case "too_big": {
        const adj = issue2.exact ? "exactly " : issue2.inclusive ? "<=" : "<";
        const sizing = getSizing(issue2.origin);
        if (sizing)
          return `Too big: expected ${issue2.origin ?? "value"} to have ${adj}${issue2.maximum.toString()} ${sizing.unit ?? "elements"}`;
        return `Too big: expected ${issue2.origin ?? "value"} to be ${adj}${issue2.maximum.toString()}`;
      }
      case "too_small": {
        const adj = issue2.exact ? "exactly " : issue2.inclusive ? ">=" : ">";
        const sizing = getSizing(issue2.origin);
        if (sizing) {
          return `Too small: expected ${issue2.origin} to have ${adj}${issue2.minimum.toString()} ${sizing.unit}`;
        }
        return `Too small: expected ${issue2.origin} to be ${adj}${issue2.minimum.toString()}`;
      }
      case "invalid_format": {
        const _issue = issue2;
        if (_issue.format === "starts_with") {
          return `Invalid string: must start with "${_issue.prefix}"`;
        }
        if (_issue.format === "ends_with")
          return `Invalid string: must end with "${_issue.suffix}"`;
        if (_issue.format === "includes")
          return `Invalid string: must include "${_issue.includes}"`;
        if (_issue.format === "regex")
          return `Invalid string: must match pattern ${_issue.pattern}`;
        return `Invalid ${FormatDictionary[_issue.format] ?? issue2.format}`;
      }
      case "not_multiple_of":
        return `Invalid number: must be a multiple of ${issue2.divisor}`;
      case "unrecognized_keys":
        return `Unrecognized key${issue2.keys.length > 1 ? "s" : ""}: ${joinValues(issue2.keys, ", ")}`;
      case "invalid_key":
        return `Invalid key in ${issue2.origin}`;
      case "invalid_union":
        if (issue2.options && Array.isArray(issue2.options) && issue2.options.length > 0) {
          const opts = issue2.options.map((o) => `'${o}'`).join(" | ");
          return `Invalid discriminator value. Expected ${opts}`;
        }
        if (issue2.inclusive === false) {
          return "Invalid input: more than one option matched";
        }
        return "Invalid input";
      case "invalid_element":
        return `Invalid value in ${issue2.origin}`;
      default:
        return `Invalid input`;
    }
  };
};
function en_default() {
  return {
    localeError: error()
  };
}

// node_modules/zod/v4/core/registries.js
var _a2;
var $ZodRegistry = class {
  constructor() {
    this._map = /* @__PURE__ */ new WeakMap();
    this._idmap = /* @__PURE__ */ new Map();
  }
  add(schema, ..._meta) {
    const meta2 = _meta[0];
    const id = meta2?.id;
    if (typeof id === "string")
      this._idmap.set(id, schema);
    else if (this._map.has(schema))
      this.remove(schema);
    this._map.set(schema, meta2);
    return this;
  }
  clear() {
    this._map = /* @__PURE__ */ new WeakMap();
    this._idmap = /* @__PURE__ */ new Map();
    return this;
  }
  remove(schema) {
    for (const [id, owner] of this._idmap)
      if (owner === schema)
        this._idmap.delete(id);
    this._map.delete(schema);
    return this;
  }
  get(schema) {
    const p = schema._zod.parent;
    if (p) {
      const pm = { ...this.get(p) ?? {} };
      delete pm.id;
      const f = { ...pm, ...this._map.get(schema) };
      return Object.keys(f).length ? f : void 0;
    }
    return this._map.get(schema);
  }
  has(schema) {
    return this._map.has(schema);
  }
};
function registry() {
  return new $ZodRegistry();
}
(_a2 = globalThis).__zod_globalRegistry ?? (_a2.__zod_globalRegistry = registry());
var globalRegistry = globalThis.__zod_globalRegistry;

// node_modules/zod/v4/core/api.js
function snapshotChecks(def) {
  if (def.checks)
    def.checks = [...def.checks];
  return def;
}
// @__NO_SIDE_EFFECTS__
function _string(Class, params) {
  return new Class(snapshotChecks({ type: "string", ...normalizeParams(params) }));
}
// @__NO_SIDE_EFFECTS__
function _email(Class, params) {
  return new Class({
    type: "string",
    format: "email",
    check: "string_format",
    abort: false,
    ...normalizeParams(params)
  });
}
// @__NO_SIDE_EFFECTS__
function _guid(Class, params) {
  return new Class({
    type: "string",
    format: "guid",
    check: "string_format",
    abort: false,
    ...normalizeParams(params)
  });
}
// @__NO_SIDE_EFFECTS__
function _uuid(Class, params) {
  return new Class({
    type: "string",
    format: "uuid",
    check: "string_format",
    abort: false,
    ...normalizeParams(params)
  });
}
// @__NO_SIDE_EFFECTS__
function _uuidv4(Class, params) {
  return new Class({
    type: "string",
    format: "uuid",
    check: "string_format",
    abort: false,
    version: "v4",
    ...normalizeParams(params)
  });
}
// @__NO_SIDE_EFFECTS__
function _uuidv6(Class, params) {
  return new Class({
    type: "string",
    format: "uuid",
    check: "string_format",
    abort: false,
    version: "v6",
    ...normalizeParams(params)
  });
}
// @__NO_SIDE_EFFECTS__
function _uuidv7(Class, params) {
  return new Class({
    type: "string",
    format: "uuid",
    check: "string_format",
    abort: false,
    version: "v7",
    ...normalizeParams(params)
  });
}
// @__NO_SIDE_EFFECTS__
function _url(Class, params) {
  return new Class({
    type: "string",
    format: "url",
    check: "string_format",
    abort: false,
    ...normalizeParams(params)
  });
}
// @__NO_SIDE_EFFECTS__
function _emoji2(Class, params) {
  return new Class({
    type: "string",
    format: "emoji",
    check: "string_format",
    abort: false,
    ...normalizeParams(params)
  });
}
// @__NO_SIDE_EFFECTS__
function _nanoid(Class, params) {
  return new Class({
    type: "string",
    format: "nanoid",
    check: "string_format",
    abort: false,
    ...normalizeParams(params)
  });
}
// @__NO_SIDE_EFFECTS__
function _cuid(Class, params) {
  return new Class({
    type: "string",
    format: "cuid",
    check: "string_format",
    abort: false,
    ...normalizeParams(params)
  });
}
// @__NO_SIDE_EFFECTS__
function _cuid2(Class, params) {
  return new Class({
    type: "string",
    format: "cuid2",
    check: "string_format",
    abort: false,
    ...normalizeParams(params)
  });
}
// @__NO_SIDE_EFFECTS__
function _ulid(Class, params) {
  return new Class({
    type: "string",
    format: "ulid",
    check: "string_format",
    abort: false,
    ...normalizeParams(params)
  });
}
// @__NO_SIDE_EFFECTS__
function _xid(Class, params) {
  return new Class({
    type: "string",
    format: "xid",
    check: "string_format",
    abort: false,
    ...normalizeParams(params)
  });
}
// @__NO_SIDE_EFFECTS__
function _ksuid(Class, params) {
  return new Class({
    type: "string",
    format: "ksuid",
    check: "string_format",
    abort: false,
    ...normalizeParams(params)
  });
}
// @__NO_SIDE_EFFECTS__
function _ipv4(Class, params) {
  return new Class({
    type: "string",
    format: "ipv4",
    check: "string_format",
    abort: false,
    ...normalizeParams(params)
  });
}
// @__NO_SIDE_EFFECTS__
function _ipv6(Class, params) {
  return new Class({
    type: "string",
    format: "ipv6",
    check: "string_format",
    abort: false,
    ...normalizeParams(params)
  });
}
// @__NO_SIDE_EFFECTS__
function _cidrv4(Class, params) {
  return new Class({
    type: "string",
    format: "cidrv4",
    check: "string_format",
    abort: false,
    ...normalizeParams(params)
  });
}
// @__NO_SIDE_EFFECTS__
function _cidrv6(Class, params) {
  return new Class({
    type: "string",
    format: "cidrv6",
    check: "string_format",
    abort: false,
    ...normalizeParams(params)
  });
}
// @__NO_SIDE_EFFECTS__
function _base64(Class, params) {
  return new Class({
    type: "string",
    format: "base64",
    check: "string_format",
    abort: false,
    ...normalizeParams(params)
  });
}
// @__NO_SIDE_EFFECTS__
function _base64url(Class, params) {
  return new Class({
    type: "string",
    format: "base64url",
    check: "string_format",
    abort: false,
    ...normalizeParams(params)
  });
}
// @__NO_SIDE_EFFECTS__
function _e164(Class, params) {
  return new Class({
    type: "string",
    format: "e164",
    check: "string_format",
    abort: false,
    ...normalizeParams(params)
  });
}
// @__NO_SIDE_EFFECTS__
function _jwt(Class, params) {
  return new Class({
    type: "string",
    format: "jwt",
    check: "string_format",
    abort: false,
    ...normalizeParams(params)
  });
}
// @__NO_SIDE_EFFECTS__
function _isoDateTime(Class, params) {
  return new Class({
    type: "string",
    format: "datetime",
    check: "string_format",
    offset: false,
    local: false,
    precision: null,
    ...normalizeParams(params)
  });
}
// @__NO_SIDE_EFFECTS__
function _isoDate(Class, params) {
  return new Class({
    type: "string",
    format: "date",
    check: "string_format",
    ...normalizeParams(params)
  });
}
// @__NO_SIDE_EFFECTS__
function _isoTime(Class, params) {
  return new Class({
    type: "string",
    format: "time",
    check: "string_format",
    precision: null,
    ...normalizeParams(params)
  });
}
// @__NO_SIDE_EFFECTS__
function _isoDuration(Class, params) {
  return new Class({
    type: "string",
    format: "duration",
    check: "string_format",
    ...normalizeParams(params)
  });
}
// @__NO_SIDE_EFFECTS__
function _number(Class, params) {
  return new Class(snapshotChecks({ type: "number", checks: [], ...normalizeParams(params) }));
}
// @__NO_SIDE_EFFECTS__
function _int(Class, params) {
  return new Class({
    type: "number",
    check: "number_format",
    abort: false,
    format: "safeint",
    ...normalizeParams(params)
  });
}
// @__NO_SIDE_EFFECTS__
function _unknown(Class) {
  return new Class({
    type: "unknown"
  });
}
// @__NO_SIDE_EFFECTS__
function _never(Class, params) {
  return new Class({
    type: "never",
    ...normalizeParams(params)
  });
}
// @__NO_SIDE_EFFECTS__
function _lt(value, params) {
  return new $ZodCheckLessThan({
    check: "less_than",
    ...normalizeParams(params),
    value,
    inclusive: false
  });
}
// @__NO_SIDE_EFFECTS__
function _lte(value, params) {
  return new $ZodCheckLessThan({
    check: "less_than",
    ...normalizeParams(params),
    value,
    inclusive: true
  });
}
// @__NO_SIDE_EFFECTS__
function _gt(value, params) {
  return new $ZodCheckGreaterThan({
    check: "greater_than",
    ...normalizeParams(params),
    value,
    inclusive: false
  });
}
// @__NO_SIDE_EFFECTS__
function _gte(value, params) {
  return new $ZodCheckGreaterThan({
    check: "greater_than",
    ...normalizeParams(params),
    value,
    inclusive: true
  });
}
// @__NO_SIDE_EFFECTS__
function _multipleOf(value, params) {
  return new $ZodCheckMultipleOf({
    check: "multiple_of",
    ...normalizeParams(params),
    value
  });
}
// @__NO_SIDE_EFFECTS__
function _maxLength(maximum, params) {
  const ch = new $ZodCheckMaxLength({
    check: "max_length",
    ...normalizeParams(params),
    maximum
  });
  return ch;
}
// @__NO_SIDE_EFFECTS__
function _minLength(minimum, params) {
  return new $ZodCheckMinLength({
    check: "min_length",
    ...normalizeParams(params),
    minimum
  });
}
// @__NO_SIDE_EFFECTS__
function _length(length, params) {
  return new $ZodCheckLengthEquals({
    check: "length_equals",
    ...normalizeParams(params),
    length
  });
}
// @__NO_SIDE_EFFECTS__
function _regex(pattern, params) {
  return new $ZodCheckRegex({
    check: "string_format",
    format: "regex",
    ...normalizeParams(params),
    pattern
  });
}
// @__NO_SIDE_EFFECTS__
function _lowercase(params) {
  return new $ZodCheckLowerCase({
    check: "string_format",
    format: "lowercase",
    ...normalizeParams(params)
  });
}
// @__NO_SIDE_EFFECTS__
function _uppercase(params) {
  return new $ZodCheckUpperCase({
    check: "string_format",
    format: "uppercase",
    ...normalizeParams(params)
  });
}
// @__NO_SIDE_EFFECTS__
function _includes(includes, params) {
  return new $ZodCheckIncludes({
    check: "string_format",
    format: "includes",
    ...normalizeParams(params),
    includes
  });
}
// @__NO_SIDE_EFFECTS__
function _startsWith(prefix, params) {
  return new $ZodCheckStartsWith({
    check: "string_format",
    format: "starts_with",
    ...normalizeParams(params),
    prefix
  });
}
// @__NO_SIDE_EFFECTS__
function _endsWith(suffix, params) {
  return new $ZodCheckEndsWith({
    check: "string_format",
    format: "ends_with",
    ...normalizeParams(params),
    suffix
  });
}
// @__NO_SIDE_EFFECTS__
function _overwrite(tx) {
  return new $ZodCheckOverwrite({
    check: "overwrite",
    tx
  });
}
// @__NO_SIDE_EFFECTS__
function _normalize(form) {
  return /* @__PURE__ */ _overwrite((input) => input.normalize(form));
}
var trimTx = (input) => input.trim();
var toLowerCaseTx = (input) => input.toLowerCase();
var toUpperCaseTx = (input) => input.toUpperCase();
// @__NO_SIDE_EFFECTS__
function _trim() {
  return /* @__PURE__ */ _overwrite(trimTx);
}
// @__NO_SIDE_EFFECTS__
function _toLowerCase() {
  return /* @__PURE__ */ _overwrite(toLowerCaseTx);
}
// @__NO_SIDE_EFFECTS__
function _toUpperCase() {
  return /* @__PURE__ */ _overwrite(toUpperCaseTx);
}
// @__NO_SIDE_EFFECTS__
function _slugify() {
  return /* @__PURE__ */ _overwrite(slugify);
}
// @__NO_SIDE_EFFECTS__
function _array(Class, element, params) {
  return new Class({
    type: "array",
    element,
    // get element() {
    //   return element;
    // },
    ...normalizeParams(params)
  });
}
// @__NO_SIDE_EFFECTS__
function _custom(Class, fn, _params) {
  const norm = normalizeParams(_params);
  norm.abort ?? (norm.abort = true);
  const schema = new Class({
    type: "custom",
    check: "custom",
    fn,
    ...norm
  });
  return schema;
}
// @__NO_SIDE_EFFECTS__
function _refine(Class, fn, _params) {
  const schema = new Class({
    type: "custom",
    check: "custom",
    fn,
    ...normalizeParams(_params)
  });
  return schema;
}
// @__NO_SIDE_EFFECTS__
function _superRefine(fn, params) {
  const ch = /* @__PURE__ */ _check((payload) => {
    payload.addIssue = (issue2) => {
      if (typeof issue2 === "string") {
        payload.issues.push(issue(issue2, payload.value, ch._zod.def));
      } else {
        const _issue = issue(issue2);
        if (_issue.fatal)
          _issue.continue = false;
        _issue.code ?? (_issue.code = "custom");
        if (!("input" in _issue))
          _issue.input = payload.value;
        _issue.inst ?? (_issue.inst = ch);
        _issue.continue ?? (_issue.continue = !ch._zod.def.abort);
        payload.issues.push(_issue);
      }
    };
    return fn(payload.value, payload);
  }, params);
  return ch;
}
// @__NO_SIDE_EFFECTS__
function _check(fn, params) {
  const ch = new $ZodCheck({
    check: "custom",
    ...normalizeParams(params)
  });
  ch._zod.check = fn;
  return ch;
}

// node_modules/zod/v4/core/to-json-schema.js
function assignProps(target, ...sources) {
  for (const source of sources) {
    for (const key of Reflect.ownKeys(source)) {
      if (Object.prototype.propertyIsEnumerable.call(source, key)) {
        assignProp(target, key, source[key]);
      }
    }
  }
  return target;
}
function initializeContext(params) {
  let target = params?.target ?? "draft-2020-12";
  if (target === "draft-4")
    target = "draft-04";
  if (target === "draft-7")
    target = "draft-07";
  return {
    processors: params.processors ?? {},
    metadataRegistry: params?.metadata ?? globalRegistry,
    target,
    unrepresentable: params?.unrepresentable ?? "throw",
    override: params?.override ?? (() => {
    }),
    io: params?.io ?? "output",
    counter: 0,
    seen: /* @__PURE__ */ new Map(),
    sharedDefsExtractedFor: void 0,
    sharedEmitDoneFor: void 0,
    cycles: params?.cycles ?? "ref",
    reused: params?.reused ?? "inline",
    intersections: [],
    independent: /* @__PURE__ */ new WeakSet(),
    deferred: [],
    external: params?.external ?? void 0
  };
}
function handleUnrepresentable(schema, ctx, json, params, message) {
  const result = typeof ctx.unrepresentable === "function" ? ctx.unrepresentable({ zodSchema: schema, path: params.path, message }) : ctx.unrepresentable;
  if (result === "any")
    return false;
  if (result === void 0 || result === "throw")
    throw new Error(message);
  Object.assign(json, result);
  return true;
}
function processSchema(schema, ctx, _params = { path: [], schemaPath: [] }) {
  var _a3;
  const def = schema._zod.def;
  const seen = ctx.seen.get(schema);
  if (seen) {
    seen.count++;
    const isCycle = _params.schemaPath.includes(schema);
    if (isCycle) {
      seen.cycle = _params.path;
    }
    return seen.schema;
  }
  const result = { schema: {}, count: 1, cycle: void 0, path: _params.path };
  ctx.seen.set(schema, result);
  ctx.sharedDefsExtractedFor = void 0;
  ctx.sharedEmitDoneFor = void 0;
  const overrideSchema = schema._zod.toJSONSchema?.();
  if (overrideSchema) {
    result.schema = overrideSchema;
  } else {
    const params = {
      ..._params,
      schemaPath: [..._params.schemaPath, schema],
      path: _params.path
    };
    if (schema._zod.processJSONSchema) {
      schema._zod.processJSONSchema(ctx, result.schema, params);
    } else {
      const _json = result.schema;
      const processor = ctx.processors[def.type];
      if (!processor) {
        throw new Error(`[toJSONSchema]: Non-representable type encountered: ${def.type}`);
      }
      processor(schema, ctx, _json, params);
    }
    const parent = schema._zod.parent;
    if (parent) {
      if (!result.ref)
        result.ref = parent;
      processSchema(parent, ctx, params);
      ctx.seen.get(parent).isParent = true;
    }
  }
  const meta2 = ctx.metadataRegistry.get(schema);
  if (meta2) {
    assignProps(result.schema, meta2);
    if (!result.schema.id || typeof result.schema.id !== "string")
      delete result.schema.id;
  }
  if (ctx.io === "input" && isTransforming(schema)) {
    delete result.schema.examples;
    delete result.schema.default;
  }
  if (ctx.io === "input" && "_prefault" in result.schema)
    (_a3 = result.schema).default ?? (_a3.default = result.schema._prefault);
  delete result.schema._prefault;
  const _result = ctx.seen.get(schema);
  return _result.schema;
}
function encodeJSONPointerSegment(segment) {
  return segment.replace(/~/g, "~0").replace(/\//g, "~1");
}
function extractDefs(ctx, schema) {
  const root = ctx.seen.get(schema);
  if (!root)
    throw new Error("Unprocessed schema. This is a bug in Zod.");
  if (ctx.external && ctx.sharedDefsExtractedFor === ctx.external)
    return;
  const idToSchema = /* @__PURE__ */ new Map();
  for (const entry of ctx.seen.entries()) {
    const id = entry[1].defId ?? entry[1].schema.id;
    if (id) {
      const existing2 = idToSchema.get(id);
      if (existing2 && existing2 !== entry[0]) {
        throw new Error(`Duplicate schema id "${id}" detected during JSON Schema conversion. Two different schemas cannot share the same id when converted together.`);
      }
      idToSchema.set(id, entry[0]);
    }
  }
  const nextId = (prefix) => {
    let id;
    do {
      id = prefix + ctx.counter++;
    } while (idToSchema.has(id) || ctx.external && Object.prototype.hasOwnProperty.call(ctx.external.defs, id));
    return id;
  };
  const externalId = (schema2) => {
    const registry2 = ctx.external.registry;
    const id = registry2.get(schema2)?.id;
    return id !== void 0 && registry2._idmap.get(id) === schema2 ? id : void 0;
  };
  const makeURI = (entry) => {
    const defsSegment = ctx.target === "draft-2020-12" ? "$defs" : "definitions";
    if (ctx.external) {
      const registered = externalId(entry[0]);
      const uriGenerator = ctx.external.uri ?? ((id2) => id2);
      if (registered || registered === "" && ctx.external.uri) {
        return { ref: uriGenerator(registered) };
      }
      const id = entry[1].defId ?? entry[1].schema.id ?? nextId("schema");
      const shared = uriGenerator(ctx.external.sharedId ?? "__shared");
      return { defId: id, ref: `${shared}#/${defsSegment}/${encodeJSONPointerSegment(id)}` };
    }
    const uriPrefix = `#`;
    const defUriPrefix = `${uriPrefix}/${defsSegment}/`;
    if (entry[1] === root && !entry[1].schema.id) {
      return { ref: uriPrefix };
    }
    const defId = entry[1].schema.id ?? nextId("__schema");
    return { defId, ref: defUriPrefix + encodeJSONPointerSegment(defId) };
  };
  const extractToDef = (entry) => {
    if (entry[1].schema.$ref) {
      return;
    }
    const seen = entry[1];
    const { ref, defId } = makeURI(entry);
    seen.def = { ...seen.schema };
    if (defId)
      seen.defId = defId;
    const schema2 = seen.schema;
    for (const key in schema2) {
      delete schema2[key];
    }
    schema2.$ref = ref;
  };
  if (ctx.cycles === "throw") {
    for (const entry of ctx.seen.entries()) {
      const seen = entry[1];
      if (seen.cycle) {
        throw new Error(`Cycle detected: #/${seen.cycle?.join("/")}/<root>

Set the \`cycles\` parameter to \`"ref"\` to resolve cyclical schemas with defs.`);
      }
    }
  }
  for (const entry of ctx.seen.entries()) {
    const seen = entry[1];
    if (schema === entry[0]) {
      extractToDef(entry);
      continue;
    }
    if (ctx.external && externalId(entry[0]) !== void 0) {
      extractToDef(entry);
      continue;
    }
    const id = seen.schema.id;
    if (id) {
      extractToDef(entry);
      continue;
    }
    if (seen.cycle) {
      extractToDef(entry);
      continue;
    }
    if (seen.count > 1) {
      if (ctx.reused === "ref") {
        extractToDef(entry);
      }
    }
  }
  if (ctx.external)
    ctx.sharedDefsExtractedFor = ctx.external;
}
function compactTypeUnion(schema) {
  const options = schema.anyOf;
  if (!Array.isArray(options) || options.length === 0 || schema.type !== void 0)
    return;
  const types = [];
  for (const option of options) {
    if (!option || typeof option !== "object")
      return;
    compactTypeUnion(option);
    const keys = Object.keys(option);
    if (keys.length !== 1 || keys[0] !== "type")
      return;
    const type = option.type;
    for (const member of Array.isArray(type) ? type : [type]) {
      if (typeof member !== "string")
        return;
      if (!types.includes(member))
        types.push(member);
    }
  }
  delete schema.anyOf;
  schema.type = types.length === 1 ? types[0] : types;
}
var FOLDABLE_KEYS = /* @__PURE__ */ new Set(["type", "properties", "required", "additionalProperties"]);
var UNION_KEYS = ["oneOf", "anyOf"];
function undeclaredConstraint(member) {
  const extra = member.additionalProperties;
  if (extra === void 0 || extra === false || typeof extra !== "object" || extra === null)
    return null;
  return Object.keys(extra).length ? extra : null;
}
function foldObjects(members2) {
  const objects = [];
  for (const member of members2) {
    if (typeof member !== "object" || member.type !== "object")
      return null;
    for (const key in member) {
      if (!FOLDABLE_KEYS.has(key))
        return null;
    }
    objects.push(member);
  }
  const properties = {};
  const required2 = /* @__PURE__ */ new Set();
  for (const object2 of objects) {
    for (const key in object2.properties) {
      if (Object.prototype.hasOwnProperty.call(properties, key))
        continue;
      const parts = [];
      for (const other of objects) {
        const part = other.properties?.[key] ?? undeclaredConstraint(other);
        if (part === null || part === void 0)
          continue;
        if (!parts.some((seen) => JSON.stringify(seen) === JSON.stringify(part)))
          parts.push(part);
      }
      const merged = parts.length === 1 ? parts[0] : foldObjects(parts) ?? { allOf: parts };
      assignProp(properties, key, merged);
    }
    for (const key of object2.required ?? [])
      required2.add(key);
  }
  const folded = { type: "object", properties };
  if (required2.size)
    folded.required = [...required2];
  if (objects.every((object2) => object2.additionalProperties === false)) {
    folded.additionalProperties = false;
  } else {
    const constraints = [];
    for (const object2 of objects) {
      const constraint = undeclaredConstraint(object2);
      if (constraint && !constraints.some((seen) => JSON.stringify(seen) === JSON.stringify(constraint)))
        constraints.push(constraint);
    }
    if (constraints.length === 1)
      folded.additionalProperties = constraints[0];
    else if (constraints.length > 1)
      folded.additionalProperties = { allOf: constraints };
  }
  return folded;
}
function foldIntersection(json) {
  const allOf = json.allOf;
  if (!Array.isArray(allOf) || allOf.length < 2)
    return;
  for (const key of FOLDABLE_KEYS)
    if (key in json)
      return;
  const unions = allOf.filter((m2) => UNION_KEYS.some((k) => Array.isArray(m2[k])));
  let folded = null;
  if (!unions.length) {
    folded = foldObjects(allOf);
  } else {
    const union2 = unions[0];
    const keyword = UNION_KEYS.find((k) => Array.isArray(union2[k]));
    if (Object.keys(union2).length !== 1)
      return;
    const rest2 = allOf.filter((m2) => m2 !== union2);
    const branches = union2[keyword].map((branch) => foldObjects([...rest2, branch]));
    if (branches.some((b2) => !b2))
      return;
    folded = { [keyword]: branches };
  }
  if (!folded)
    return;
  delete json.allOf;
  assignProps(json, folded);
}
function finalize(ctx, schema) {
  const root = ctx.seen.get(schema);
  if (!root)
    throw new Error("Unprocessed schema. This is a bug in Zod.");
  const flattenRef = (zodSchema) => {
    const seen = ctx.seen.get(zodSchema);
    if (seen.ref === null)
      return;
    const schema2 = seen.def ?? seen.schema;
    const _cached = { ...schema2 };
    const ref = seen.ref;
    seen.ref = null;
    if (ref) {
      flattenRef(ref);
      const refSeen = ctx.seen.get(ref);
      const refSchema = refSeen.schema;
      const inherited = seen.inherit ? seen.inherit(refSchema) : refSchema;
      if (inherited.$ref && (ctx.target === "draft-07" || ctx.target === "draft-04" || ctx.target === "openapi-3.0")) {
        schema2.allOf = schema2.allOf ?? [];
        schema2.allOf.push(inherited);
      } else {
        assignProps(schema2, inherited);
      }
      assignProps(schema2, _cached);
      const isParentRef = zodSchema._zod.parent === ref;
      if (isParentRef) {
        for (const key in schema2) {
          if (key === "$ref" || key === "allOf")
            continue;
          if (!(key in _cached)) {
            delete schema2[key];
          }
        }
      }
      if (refSchema.$ref && refSeen.def) {
        for (const key in schema2) {
          if (key === "$ref" || key === "allOf")
            continue;
          if (key in refSeen.def && JSON.stringify(schema2[key]) === JSON.stringify(refSeen.def[key])) {
            delete schema2[key];
          }
        }
      }
    }
    const parent = zodSchema._zod.parent;
    if (ref && parent && parent !== ref) {
      flattenRef(parent);
      const parentSeen = ctx.seen.get(parent);
      if (parentSeen?.schema.$ref) {
        schema2.$ref = parentSeen.schema.$ref;
        if (parentSeen.def) {
          for (const key in schema2) {
            if (key === "$ref" || key === "allOf")
              continue;
            if (key in parentSeen.def && JSON.stringify(schema2[key]) === JSON.stringify(parentSeen.def[key])) {
              delete schema2[key];
            }
          }
        }
      }
    }
    ctx.override({
      zodSchema,
      jsonSchema: schema2,
      path: seen.path ?? []
    });
  };
  if (!ctx.external || ctx.sharedEmitDoneFor !== ctx.external) {
    for (const entry of [...ctx.seen.entries()].reverse()) {
      flattenRef(entry[0]);
    }
    if (ctx.target !== "openapi-3.0") {
      for (const entry of ctx.seen.entries()) {
        compactTypeUnion(entry[1].def ?? entry[1].schema);
      }
    }
    for (const rewrite of ctx.deferred)
      rewrite();
    if (ctx.intersections.length) {
      const carriers = /* @__PURE__ */ new Map();
      for (const seen of ctx.seen.values()) {
        for (const json of [seen.schema, seen.def]) {
          const allOf = json?.allOf;
          if (!Array.isArray(allOf))
            continue;
          const existing2 = carriers.get(allOf);
          if (existing2)
            existing2.push(json);
          else
            carriers.set(allOf, [json]);
        }
      }
      for (const allOf of ctx.intersections) {
        for (const json of carriers.get(allOf) ?? [])
          foldIntersection(json);
      }
    }
  }
  const result = {};
  if (ctx.target === "draft-2020-12") {
    result.$schema = "https://json-schema.org/draft/2020-12/schema";
  } else if (ctx.target === "draft-07") {
    result.$schema = "http://json-schema.org/draft-07/schema#";
  } else if (ctx.target === "draft-04") {
    result.$schema = "http://json-schema.org/draft-04/schema#";
  } else if (ctx.target === "openapi-3.0") {
  } else {
  }
  if (ctx.external?.uri) {
    const id = ctx.external.registry.get(schema)?.id;
    if (id === void 0)
      throw new Error("Schema is missing an `id` property");
    result.$id = ctx.external.uri(id);
  }
  assignProps(result, root.defId ? root.schema : root.def ?? root.schema);
  const rootMetaId = ctx.metadataRegistry.get(schema)?.id;
  if (rootMetaId !== void 0 && result.id === rootMetaId)
    delete result.id;
  const defs = ctx.external?.defs ?? {};
  if (!ctx.external || ctx.sharedEmitDoneFor !== ctx.external) {
    for (const entry of ctx.seen.entries()) {
      const seen = entry[1];
      if (seen.def && seen.defId) {
        if (seen.def.id === seen.defId)
          delete seen.def.id;
        assignProp(defs, seen.defId, seen.def);
      }
    }
  }
  if (ctx.external)
    ctx.sharedEmitDoneFor = ctx.external;
  if (ctx.external) {
  } else {
    if (Object.keys(defs).length > 0) {
      if (ctx.target === "draft-2020-12") {
        result.$defs = defs;
      } else {
        result.definitions = defs;
      }
    }
  }
  try {
    const finalized = JSON.parse(JSON.stringify(result));
    Object.defineProperty(finalized, "~standard", {
      value: {
        ...schema["~standard"],
        jsonSchema: {
          input: createStandardJSONSchemaMethod(schema, "input", ctx.processors),
          output: createStandardJSONSchemaMethod(schema, "output", ctx.processors)
        }
      },
      enumerable: false,
      writable: false
    });
    return finalized;
  } catch (_err) {
    throw new Error("Error converting schema to JSON.");
  }
}
function isTransforming(_schema, _ctx) {
  const ctx = _ctx ?? { seen: /* @__PURE__ */ new Set() };
  if (ctx.seen.has(_schema))
    return false;
  ctx.seen.add(_schema);
  const def = _schema._zod.def;
  if (def.type === "transform")
    return true;
  if (def.type === "array")
    return isTransforming(def.element, ctx);
  if (def.type === "set")
    return isTransforming(def.valueType, ctx);
  if (def.type === "lazy")
    return isTransforming(_schema._zod.innerType, ctx);
  if (def.type === "promise" || def.type === "optional" || def.type === "nonoptional" || def.type === "nullable" || def.type === "readonly" || def.type === "default" || def.type === "prefault" || def.type === "catch") {
    return isTransforming(def.innerType, ctx);
  }
  if (def.type === "intersection") {
    return isTransforming(def.left, ctx) || isTransforming(def.right, ctx);
  }
  if (def.type === "record" || def.type === "map") {
    return isTransforming(def.keyType, ctx) || isTransforming(def.valueType, ctx);
  }
  if (def.type === "pipe") {
    if (_schema._zod.traits.has("$ZodCodec"))
      return true;
    return isTransforming(def.in, ctx) || isTransforming(def.out, ctx);
  }
  if (def.type === "object") {
    for (const key in def.shape) {
      if (isTransforming(def.shape[key], ctx))
        return true;
    }
    return false;
  }
  if (def.type === "union") {
    for (const option of def.options) {
      if (isTransforming(option, ctx))
        return true;
    }
    return false;
  }
  if (def.type === "tuple") {
    for (const item of def.items) {
      if (isTransforming(item, ctx))
        return true;
    }
    if (def.rest && isTransforming(def.rest, ctx))
      return true;
    return false;
  }
  return false;
}
var createToJSONSchemaMethod = (schema, processors = {}) => (params) => {
  const ctx = initializeContext({ ...params, processors });
  processSchema(schema, ctx);
  extractDefs(ctx, schema);
  return finalize(ctx, schema);
};
var createStandardJSONSchemaMethod = (schema, io, processors = {}) => (params) => {
  const { libraryOptions, target } = params ?? {};
  const ctx = initializeContext({ ...libraryOptions ?? {}, target, io, processors });
  processSchema(schema, ctx);
  extractDefs(ctx, schema);
  return finalize(ctx, schema);
};

// node_modules/zod/v4/core/json-schema-processors.js
var narrowMin = (agg, key, value) => {
  if (agg[key] === void 0 || value > agg[key])
    agg[key] = value;
};
var narrowMax = (agg, key, value) => {
  if (agg[key] === void 0 || value < agg[key])
    agg[key] = value;
};
var narrowBoth = (agg, value) => {
  narrowMin(agg, "minimum", value);
  narrowMax(agg, "maximum", value);
};
var addDivisor = (agg, value) => {
  agg.multipleOf ?? (agg.multipleOf = []);
  if (!agg.multipleOf.includes(value))
    agg.multipleOf.push(value);
};
var addPattern = (agg, pattern) => {
  agg.patterns ?? (agg.patterns = /* @__PURE__ */ new Set());
  agg.patterns.add(pattern);
};
var intersectMime = (agg, mime) => {
  agg.mime = agg.mime ? agg.mime.filter((m2) => mime.includes(m2)) : [...mime];
};
var setFormat = (agg, format) => {
  agg.format = format;
  if (format.includes("int"))
    agg.isInt = true;
};
var minContributor = (agg, def) => narrowMin(agg, "minimum", def.minimum);
var maxContributor = (agg, def) => narrowMax(agg, "maximum", def.maximum);
var formatContributor = (ranges) => (agg, def) => {
  setFormat(agg, def.format);
  const [minimum, maximum] = ranges[def.format];
  narrowMin(agg, "minimum", minimum);
  narrowMax(agg, "maximum", maximum);
};
var contributors = {
  greater_than: (agg, def) => narrowMin(agg, def.inclusive ? "minimum" : "exclusiveMinimum", def.value),
  less_than: (agg, def) => narrowMax(agg, def.inclusive ? "maximum" : "exclusiveMaximum", def.value),
  multiple_of: (agg, def) => addDivisor(agg, def.value),
  number_format: formatContributor(NUMBER_FORMAT_RANGES),
  bigint_format: formatContributor(BIGINT_FORMAT_RANGES),
  min_length: minContributor,
  max_length: maxContributor,
  length_equals: (agg, def) => narrowBoth(agg, def.length),
  min_size: minContributor,
  max_size: maxContributor,
  size_equals: (agg, def) => narrowBoth(agg, def.size),
  string_format: (agg, def, ch) => {
    if (def.format === "lowercase" || def.format === "uppercase")
      agg.format ?? (agg.format = def.format);
    else if (def.format !== "regex" && ch._zod.traits.has("$ZodCheckStringFormat"))
      setFormat(agg, def.format);
    if (def.pattern)
      addPattern(agg, def.pattern);
    if (def.format === "base64" || def.format === "base64url")
      agg.contentEncoding = def.format;
    if (def.local || def.precision === -1)
      agg.laxFormat = true;
  },
  mime_type: (agg, def) => intersectMime(agg, def.mime)
};
function aggregateChecks(schema) {
  const agg = {};
  const def = schema._zod.def;
  const list = schema._zod.traits.has("$ZodCheck") ? [schema, ...def.checks ?? []] : def.checks ?? [];
  for (const ch of list)
    contributors[ch._zod.def.check]?.(agg, ch._zod.def, ch);
  const bag = schema._zod.bag;
  if (bag.minimum !== void 0)
    narrowMin(agg, "minimum", bag.minimum);
  if (bag.exclusiveMinimum !== void 0)
    narrowMin(agg, "exclusiveMinimum", bag.exclusiveMinimum);
  if (bag.maximum !== void 0)
    narrowMax(agg, "maximum", bag.maximum);
  if (bag.exclusiveMaximum !== void 0)
    narrowMax(agg, "exclusiveMaximum", bag.exclusiveMaximum);
  if (bag.multipleOf !== void 0)
    addDivisor(agg, bag.multipleOf);
  if (bag.format !== void 0) {
    agg.format ?? (agg.format = bag.format);
    if (bag.format.includes("int"))
      agg.isInt = true;
  }
  if (bag.mime)
    intersectMime(agg, bag.mime);
  for (const pattern of bag.patterns ?? [])
    addPattern(agg, pattern);
  return agg;
}
var formatMap = {
  guid: "uuid",
  url: "uri",
  datetime: "date-time",
  json_string: "json-string",
  regex: ""
  // do not set
};
var exactPatterns = /* @__PURE__ */ new Map([
  [base64Charset, base64],
  [base64urlCharset, base64url]
]);
var bothCases = (t) => t[0] === "\\" ? t : t.toLowerCase() + t.toUpperCase();
var patternSource = (p) => {
  const { source, flags } = exactPatterns.get(p) ?? p;
  const inexact = /\\[1-9ckpux]|\(\?<?[\w-]|[^ -~]|\[(\\.|[^\\\]])*([^a-z]-[a-z]|[^a-zA-Z]-[A-Z]|[a-z]-[{-~])/;
  if (!flags.includes("i") || /[uv]/.test(flags) || inexact.test(source))
    return source;
  return source.replace(/\\.|\[(\\.|[^\\\]])*]|[a-z]/gi, (t) => t[0] === "[" ? t.replace(/\\.|[a-z](-[a-z])?/gi, bothCases) : t[1] ? t : `[${bothCases(t)}]`);
};
var stringProcessor = (schema, ctx, _json, _params) => {
  const json = _json;
  json.type = "string";
  const { minimum, maximum, format, patterns, contentEncoding, laxFormat } = aggregateChecks(schema);
  if (typeof minimum === "number")
    json.minLength = minimum;
  if (typeof maximum === "number")
    json.maxLength = maximum;
  if (format) {
    json.format = formatMap[format] ?? format;
    if (json.format === "")
      delete json.format;
    if (format === "time" || laxFormat) {
      delete json.format;
    }
  }
  if (contentEncoding)
    json.contentEncoding = contentEncoding;
  if (patterns && patterns.size > 0) {
    const patternList = [...patterns].map(patternSource);
    if (patternList.length === 1)
      json.pattern = patternList[0];
    else if (patternList.length > 1) {
      json.allOf = [
        ...patternList.map((pattern) => ({
          ...ctx.target === "draft-07" || ctx.target === "draft-04" || ctx.target === "openapi-3.0" ? { type: "string" } : {},
          pattern
        }))
      ];
    }
  }
};
var numberProcessor = (schema, ctx, _json, params) => {
  const json = _json;
  const { minimum, maximum, multipleOf, exclusiveMaximum, exclusiveMinimum, isInt } = aggregateChecks(schema);
  json.type = isInt ? "integer" : "number";
  const exMin = typeof exclusiveMinimum === "number" && exclusiveMinimum >= (minimum ?? Number.NEGATIVE_INFINITY);
  const exMax = typeof exclusiveMaximum === "number" && exclusiveMaximum <= (maximum ?? Number.POSITIVE_INFINITY);
  const legacy = ctx.target === "draft-04" || ctx.target === "openapi-3.0";
  if (exMin) {
    if (legacy) {
      json.minimum = exclusiveMinimum;
      json.exclusiveMinimum = true;
    } else {
      json.exclusiveMinimum = exclusiveMinimum;
    }
  } else if (typeof minimum === "number") {
    json.minimum = minimum;
  }
  if (exMax) {
    if (legacy) {
      json.maximum = exclusiveMaximum;
      json.exclusiveMaximum = true;
    } else {
      json.exclusiveMaximum = exclusiveMaximum;
    }
  } else if (typeof maximum === "number") {
    json.maximum = maximum;
  }
  if (multipleOf) {
    const divisors = /* @__PURE__ */ new Set();
    for (const divisor of multipleOf) {
      if (Number.isFinite(divisor) && divisor !== 0)
        divisors.add(Math.abs(divisor));
      else
        handleUnrepresentable(schema, ctx, json, params, `A multipleOf divisor of ${divisor} cannot be represented in JSON Schema`);
    }
    const [first, ...rest2] = divisors;
    if (first !== void 0)
      json.multipleOf = first;
    if (rest2.length)
      json.allOf = [...json.allOf ?? [], ...rest2.map((m2) => ({ multipleOf: m2 }))];
  }
};
var nullProcessor = (_schema, ctx, json, _params) => {
  if (ctx.target === "openapi-3.0") {
    json.type = "string";
    json.nullable = true;
    json.enum = [null];
  } else {
    json.type = "null";
  }
};
var neverProcessor = (_schema, _ctx, json, _params) => {
  json.not = {};
};
var unknownProcessor = (_schema, _ctx, _json, _params) => {
};
var enumProcessor = (schema, _ctx, json, _params) => {
  const def = schema._zod.def;
  const values = getEnumValues(def.entries);
  if (values.length === 0) {
    json.not = {};
    return;
  }
  if (values.every((v) => typeof v === "number"))
    json.type = "number";
  if (values.every((v) => typeof v === "string"))
    json.type = "string";
  json.enum = values;
};
var literalProcessor = (schema, ctx, json, params) => {
  const def = schema._zod.def;
  if (def.values.length === 0) {
    json.not = {};
    return;
  }
  const members2 = /* @__PURE__ */ new Set();
  for (const val of def.values) {
    if (typeof val === "bigint") {
      if (handleUnrepresentable(schema, ctx, json, params, "BigInt literals cannot be represented in JSON Schema"))
        return;
      if (!Number.isSafeInteger(Number(val)))
        return;
      members2.add(Number(val));
    } else if (val === void 0 || typeof val === "number" && !Number.isFinite(val)) {
      if (handleUnrepresentable(schema, ctx, json, params, `Literal \`${val}\` cannot be represented in JSON Schema`))
        return;
    } else {
      members2.add(val);
    }
  }
  const vals = [...members2];
  if (vals.length === 0) {
  } else if (vals.length === 1) {
    const val = vals[0];
    if (val === null && ctx.target === "openapi-3.0")
      return nullProcessor(schema, ctx, json, params);
    json.type = val === null ? "null" : typeof val;
    if (ctx.target === "draft-04" || ctx.target === "openapi-3.0") {
      json.enum = [val];
    } else {
      json.const = val;
    }
  } else {
    if (vals.every((v) => typeof v === "number"))
      json.type = "number";
    if (vals.every((v) => typeof v === "string"))
      json.type = "string";
    if (vals.every((v) => typeof v === "boolean"))
      json.type = "boolean";
    if (vals.every((v) => v === null))
      json.type = "null";
    json.enum = vals;
  }
};
var customProcessor = (schema, ctx, json, params) => {
  handleUnrepresentable(schema, ctx, json, params, "Custom types cannot be represented in JSON Schema");
};
var transformProcessor = (schema, ctx, json, params) => {
  handleUnrepresentable(schema, ctx, json, params, "Transforms cannot be represented in JSON Schema");
};
var arrayProcessor = (schema, ctx, _json, params) => {
  const json = _json;
  const def = schema._zod.def;
  const { minimum, maximum } = aggregateChecks(schema);
  if (typeof minimum === "number")
    json.minItems = minimum;
  if (typeof maximum === "number")
    json.maxItems = maximum;
  json.type = "array";
  json.items = processSchema(def.element, ctx, {
    ...params,
    path: [...params.path, "items"]
  });
};
function inputOptin(schema) {
  const def = schema._zod.def;
  if (def.type === "pipe" && def.in._zod.traits.has("$ZodTransform")) {
    return inputOptin(def.out);
  }
  if (def.type === "catch") {
    return inputOptin(def.innerType);
  }
  return schema._zod.optin;
}
var objectProcessor = (schema, ctx, _json, params) => {
  const json = _json;
  const def = schema._zod.def;
  const shape = def.shape;
  const symbolKeys = Object.getOwnPropertySymbols(shape);
  if (symbolKeys.length && handleUnrepresentable(schema, ctx, json, params, "Symbol keys cannot be represented in JSON Schema")) {
    return;
  }
  json.type = "object";
  json.properties = {};
  for (const key in shape) {
    assignProp(json.properties, key, processSchema(shape[key], ctx, {
      ...params,
      path: [...params.path, "properties", key]
    }));
  }
  const requiredKeys = [];
  for (const key of Object.keys(shape)) {
    const field = def.shape[key];
    if (ctx.io === "input" ? inputOptin(field) === void 0 : field._zod.optout === void 0) {
      requiredKeys.push(key);
    }
  }
  if (requiredKeys.length > 0) {
    json.required = requiredKeys;
  }
  if (def.catchall?._zod.def.type === "never") {
    json.additionalProperties = false;
  } else if (!def.catchall) {
    if (ctx.io === "output")
      json.additionalProperties = false;
  } else if (def.catchall) {
    json.additionalProperties = processSchema(def.catchall, ctx, {
      ...params,
      path: [...params.path, "additionalProperties"]
    });
  }
};
var unionProcessor = (schema, ctx, json, params) => {
  const def = schema._zod.def;
  const isExclusive = def.inclusive === false;
  const options = def.options.map((x2, i) => processSchema(x2, ctx, {
    ...params,
    path: [...params.path, isExclusive ? "oneOf" : "anyOf", i]
  }));
  if (isExclusive) {
    json.oneOf = options;
  } else {
    json.anyOf = options;
  }
};
var intersectionProcessor = (schema, ctx, json, params) => {
  const def = schema._zod.def;
  const a = processSchema(def.left, ctx, {
    ...params,
    path: [...params.path, "allOf", 0]
  });
  const b2 = processSchema(def.right, ctx, {
    ...params,
    path: [...params.path, "allOf", 1]
  });
  const isSimpleIntersection = (val) => "allOf" in val && Object.keys(val).length === 1 && ctx.independent.has(val.allOf) === !!def.independent;
  const allOf = [
    ...isSimpleIntersection(a) ? a.allOf : [a],
    ...isSimpleIntersection(b2) ? b2.allOf : [b2]
  ];
  json.allOf = allOf;
  if (def.independent)
    ctx.independent.add(allOf);
  else
    ctx.intersections.push(allOf);
};
var nullableProcessor = (schema, ctx, json, params) => {
  const def = schema._zod.def;
  const inner = processSchema(def.innerType, ctx, params);
  const seen = ctx.seen.get(schema);
  if (ctx.target === "openapi-3.0") {
    seen.ref = def.innerType;
    seen.inherit = openapiNullable;
    json.nullable = true;
  } else {
    json.anyOf = [inner, { type: "null" }];
  }
};
var openapiNullable = (inner) => inner.enum && !inner.enum.includes(null) ? { ...inner, enum: [...inner.enum, null] } : inner;
var nonoptionalProcessor = (schema, ctx, _json, params) => {
  const def = schema._zod.def;
  processSchema(def.innerType, ctx, params);
  const seen = ctx.seen.get(schema);
  seen.ref = def.innerType;
};
function writeDefault(key, value, schema, ctx, json, params) {
  let kind2 = "Non-JSON";
  const serialized = JSON.stringify(value, (_2, val) => {
    if (typeof val !== "bigint")
      return val;
    kind2 = "BigInt";
    return null;
  });
  if (serialized !== void 0 && kind2 !== "BigInt")
    json[key] = JSON.parse(serialized);
  else if (value !== void 0)
    handleUnrepresentable(schema, ctx, json, params, `${kind2} defaults cannot be represented in JSON Schema`);
}
var defaultProcessor = (schema, ctx, json, params) => {
  const def = schema._zod.def;
  processSchema(def.innerType, ctx, params);
  const seen = ctx.seen.get(schema);
  seen.ref = def.innerType;
  writeDefault("default", def.defaultValue, schema, ctx, json, params);
};
var prefaultProcessor = (schema, ctx, json, params) => {
  const def = schema._zod.def;
  processSchema(def.innerType, ctx, params);
  const seen = ctx.seen.get(schema);
  seen.ref = def.innerType;
  if (ctx.io === "input")
    writeDefault("_prefault", def.defaultValue, schema, ctx, json, params);
};
var catchProcessor = (schema, ctx, json, params) => {
  const def = schema._zod.def;
  processSchema(def.innerType, ctx, params);
  const seen = ctx.seen.get(schema);
  seen.ref = def.innerType;
  let catchValue;
  try {
    catchValue = def.catchValue(void 0);
  } catch {
    handleUnrepresentable(schema, ctx, json, params, "Dynamic catch values are not supported in JSON Schema");
    return;
  }
  writeDefault("default", catchValue, schema, ctx, json, params);
};
var pipeProcessor = (schema, ctx, _json, params) => {
  const def = schema._zod.def;
  const inIsTransform = def.in._zod.traits.has("$ZodTransform");
  const innerType = ctx.io === "input" ? inIsTransform ? def.out : def.in : def.out;
  processSchema(innerType, ctx, params);
  const seen = ctx.seen.get(schema);
  seen.ref = innerType;
};
var readonlyProcessor = (schema, ctx, json, params) => {
  const def = schema._zod.def;
  processSchema(def.innerType, ctx, params);
  const seen = ctx.seen.get(schema);
  seen.ref = def.innerType;
  json.readOnly = true;
};
var optionalProcessor = (schema, ctx, _json, params) => {
  const def = schema._zod.def;
  processSchema(def.innerType, ctx, params);
  const seen = ctx.seen.get(schema);
  seen.ref = def.innerType;
};

// node_modules/zod/v4/classic/errors.js
var _installedErrorProtos = /* @__PURE__ */ new WeakSet([Object.prototype, Error.prototype]);
function _lazyMethod(proto, key, make) {
  Object.defineProperty(proto, key, {
    configurable: true,
    enumerable: false,
    get() {
      const value = make(this);
      Object.defineProperty(this, key, { value, configurable: true, writable: true });
      return value;
    },
    set(value) {
      Object.defineProperty(this, key, { value, configurable: true, writable: true });
    }
  });
}
var initializer2 = (inst, issues) => {
  $ZodError.init(inst, issues);
  inst.name = "ZodError";
  const proto = Object.getPrototypeOf(inst);
  if (_installedErrorProtos.has(proto))
    return;
  _installedErrorProtos.add(proto);
  _lazyMethod(proto, "format", (self) => (mapper) => formatError(self, mapper));
  _lazyMethod(proto, "flatten", (self) => (mapper) => flattenError(self, mapper));
  _lazyMethod(proto, "addIssue", (self) => (issue2) => {
    self.issues.push(issue2);
    self.message = stringifyIssues(self.issues);
  });
  _lazyMethod(proto, "addIssues", (self) => (issues2) => {
    self.issues.push(...issues2);
    self.message = stringifyIssues(self.issues);
  });
  Object.defineProperty(proto, "isEmpty", {
    configurable: true,
    enumerable: false,
    get() {
      return this.issues.length === 0;
    }
  });
};
var ZodRealError = /* @__PURE__ */ $constructor("ZodError", initializer2, void 0, {
  Parent: Error
});

// node_modules/zod/v4/classic/parse.js
var parse = /* @__PURE__ */ _parse(ZodRealError);
var parseAsync = /* @__PURE__ */ _parseAsync(ZodRealError);
var safeParse = /* @__PURE__ */ _safeParse(ZodRealError);
var safeParseAsync = /* @__PURE__ */ _safeParseAsync(ZodRealError);
var encode = /* @__PURE__ */ _encode(ZodRealError);
var decode = /* @__PURE__ */ _decode(ZodRealError);
var encodeAsync = /* @__PURE__ */ _encodeAsync(ZodRealError);
var decodeAsync = /* @__PURE__ */ _decodeAsync(ZodRealError);
var safeEncode = /* @__PURE__ */ _safeEncode(ZodRealError);
var safeDecode = /* @__PURE__ */ _safeDecode(ZodRealError);
var safeEncodeAsync = /* @__PURE__ */ _safeEncodeAsync(ZodRealError);
var safeDecodeAsync = /* @__PURE__ */ _safeDecodeAsync(ZodRealError);

// node_modules/zod/v4/classic/schemas.js
function _ensureDefaultLocale() {
  if (!globalConfig.localeError)
    config(en_default());
}
function _ensureDefaultMemoizer() {
  if (!globalConfig.memoizer)
    config({ memoizer: memoizer() });
}
var ZodType = /* @__PURE__ */ $constructor("ZodType", (inst, def) => {
  _ensureDefaultLocale();
  $ZodType.init(inst, def);
  inst.def = def;
  inst.type = def.type;
  return inst;
}, {
  check(...chks) {
    const def = this.def;
    return this.clone(mergeDefs(def, {
      checks: [
        ...def.checks ?? [],
        ...chks.map((ch) => typeof ch === "function" ? { _zod: { check: ch, def: { check: "custom" }, onattach: [] } } : ch)
      ]
    }), { parent: true });
  },
  with(...chks) {
    return this.check(...chks);
  },
  clone(def, params) {
    return clone(this, def, params);
  },
  brand() {
    return this;
  },
  register(reg, meta2) {
    reg.add(this, meta2);
    return this;
  },
  refine(check, params) {
    return this.check(refine(check, params));
  },
  superRefine(refinement, params) {
    return this.check(superRefine(refinement, params));
  },
  overwrite(fn) {
    return this.check(_overwrite(fn));
  },
  optional() {
    return optional(this);
  },
  exactOptional() {
    return exactOptional(this);
  },
  nullable() {
    return nullable(this);
  },
  nullish() {
    return optional(nullable(this));
  },
  nonoptional(params) {
    return nonoptional(this, params);
  },
  array() {
    return array(this);
  },
  or(arg) {
    return union([this, arg]);
  },
  and(arg) {
    return intersection(this, arg);
  },
  transform(tx) {
    return pipe(this, transform(tx));
  },
  default(d) {
    return _default(this, d);
  },
  prefault(d) {
    return prefault(this, d);
  },
  catch(params) {
    return _catch(this, params);
  },
  pipe(target) {
    return pipe(this, target);
  },
  readonly() {
    return readonly(this);
  },
  describe(description) {
    const cl = this.clone();
    globalRegistry.add(cl, { description });
    return cl;
  },
  meta(...args) {
    if (args.length === 0)
      return globalRegistry.get(this);
    const cl = this.clone();
    globalRegistry.add(cl, args[0]);
    return cl;
  },
  isOptional() {
    return this.safeParse(void 0).success;
  },
  isNullable() {
    return this.safeParse(null).success;
  },
  apply(fn, ...args) {
    return args.length === 0 ? fn(this) : fn(this, ...args);
  },
  // Overrides core's `~standard` to add `jsonSchema`. Must stay a prototype entry: redefining it per instance demotes instances to dictionary mode.
  get "~standard"() {
    return hide(this, "~standard", {
      ...standardProps(this),
      jsonSchema: {
        input: createStandardJSONSchemaMethod(this, "input"),
        output: createStandardJSONSchemaMethod(this, "output")
      }
    });
  },
  set "~standard"(value) {
    own(this, "~standard", value);
  },
  parse: function _parse2(data, params) {
    return parse(this, data, params, { callee: _parse2 });
  },
  parseAsync: async function _parseAsync2(data, params) {
    return await parseAsync(this, data, params, { callee: _parseAsync2 });
  },
  safeParse(data, params) {
    return safeParse(this, data, params);
  },
  async safeParseAsync(data, params) {
    return safeParseAsync(this, data, params);
  },
  // `spa` is an alias: same function object as `safeParseAsync`, as before.
  get spa() {
    return this?.safeParseAsync;
  },
  set spa(value) {
    own(this, "spa", value);
  },
  validate(data, params) {
    return validate(this, data, params);
  },
  validateAsync(data, params) {
    return validateAsync(this, data, params);
  },
  encode: function _encode2(data, params) {
    return encode(this, data, params, { callee: _encode2 });
  },
  decode: function _decode2(data, params) {
    return decode(this, data, params, { callee: _decode2 });
  },
  encodeAsync: async function _encodeAsync2(data, params) {
    return await encodeAsync(this, data, params, { callee: _encodeAsync2 });
  },
  decodeAsync: async function _decodeAsync2(data, params) {
    return await decodeAsync(this, data, params, { callee: _decodeAsync2 });
  },
  safeEncode(data, params) {
    return safeEncode(this, data, params);
  },
  safeDecode(data, params) {
    return safeDecode(this, data, params);
  },
  async safeEncodeAsync(data, params) {
    return safeEncodeAsync(this, data, params);
  },
  async safeDecodeAsync(data, params) {
    return safeDecodeAsync(this, data, params);
  },
  toJSONSchema(params) {
    return createToJSONSchemaMethod(this, {})(params);
  },
  // Reads through to the registry on every access, so it must not cache.
  get description() {
    return globalRegistry.get(this)?.description;
  },
  // No setter: `schema._def = x` throws, as it did when `_def` was a non-writable own property.
  get _def() {
    return this._zod.def;
  }
});
var _ZodString = /* @__PURE__ */ $constructor(
  "_ZodString",
  (inst, def) => {
    $ZodString.init(inst, def);
    ZodType.init(inst, def);
    inst._zod.processJSONSchema = (ctx, json, params) => stringProcessor(inst, ctx, json, params);
  },
  /* @__PURE__ */ derived({
    format: (inst) => aggregateChecks(inst).format ?? null,
    minLength: (inst) => aggregateChecks(inst).minimum ?? null,
    maxLength: (inst) => aggregateChecks(inst).maximum ?? null
  }, {
    regex(...args) {
      return this.check(_regex(...args));
    },
    includes(...args) {
      return this.check(_includes(...args));
    },
    startsWith(...args) {
      return this.check(_startsWith(...args));
    },
    endsWith(...args) {
      return this.check(_endsWith(...args));
    },
    min(...args) {
      return this.check(_minLength(...args));
    },
    max(...args) {
      return this.check(_maxLength(...args));
    },
    length(...args) {
      return this.check(_length(...args));
    },
    nonempty(...args) {
      return this.check(_minLength(1, ...args));
    },
    lowercase(params) {
      return this.check(_lowercase(params));
    },
    uppercase(params) {
      return this.check(_uppercase(params));
    },
    trim() {
      return this.check(_trim());
    },
    normalize(...args) {
      return this.check(_normalize(...args));
    },
    toLowerCase() {
      return this.check(_toLowerCase());
    },
    toUpperCase() {
      return this.check(_toUpperCase());
    },
    slugify() {
      return this.check(_slugify());
    }
  })
);
var ZodString = /* @__PURE__ */ $constructor("ZodString", (inst, def) => {
  $ZodString.init(inst, def);
  _ZodString.init(inst, def);
}, {
  email(params) {
    return this.check(_email(ZodEmail, params));
  },
  url(params) {
    return this.check(_url(ZodURL, params));
  },
  jwt(params) {
    return this.check(_jwt(ZodJWT, params));
  },
  emoji(params) {
    return this.check(_emoji2(ZodEmoji, params));
  },
  guid(params) {
    return this.check(_guid(ZodGUID, params));
  },
  uuid(params) {
    return this.check(_uuid(ZodUUID, params));
  },
  uuidv4(params) {
    return this.check(_uuidv4(ZodUUID, params));
  },
  uuidv6(params) {
    return this.check(_uuidv6(ZodUUID, params));
  },
  uuidv7(params) {
    return this.check(_uuidv7(ZodUUID, params));
  },
  nanoid(params) {
    return this.check(_nanoid(ZodNanoID, params));
  },
  cuid(params) {
    return this.check(_cuid(ZodCUID, params));
  },
  cuid2(params) {
    return this.check(_cuid2(ZodCUID2, params));
  },
  ulid(params) {
    return this.check(_ulid(ZodULID, params));
  },
  base64(params) {
    return this.check(_base64(ZodBase64, params));
  },
  base64url(params) {
    return this.check(_base64url(ZodBase64URL, params));
  },
  xid(params) {
    return this.check(_xid(ZodXID, params));
  },
  ksuid(params) {
    return this.check(_ksuid(ZodKSUID, params));
  },
  ipv4(params) {
    return this.check(_ipv4(ZodIPv4, params));
  },
  ipv6(params) {
    return this.check(_ipv6(ZodIPv6, params));
  },
  cidrv4(params) {
    return this.check(_cidrv4(ZodCIDRv4, params));
  },
  cidrv6(params) {
    return this.check(_cidrv6(ZodCIDRv6, params));
  },
  e164(params) {
    return this.check(_e164(ZodE164, params));
  },
  datetime(params) {
    return this.check(_isoDateTime(ZodISODateTime, params));
  },
  date(params) {
    return this.check(_isoDate(ZodISODate, params));
  },
  time(params) {
    return this.check(_isoTime(ZodISOTime, params));
  },
  duration(params) {
    return this.check(_isoDuration(ZodISODuration, params));
  }
});
function string2(params) {
  return _string(ZodString, params);
}
var ZodStringFormat = /* @__PURE__ */ $constructor("ZodStringFormat", (inst, def) => {
  $ZodStringFormat.init(inst, def);
  _ZodString.init(inst, def);
});
var ZodISODateTime = /* @__PURE__ */ $constructor("ZodISODateTime", (inst, def) => {
  $ZodISODateTime.init(inst, def);
  ZodStringFormat.init(inst, def);
});
var ZodISODate = /* @__PURE__ */ $constructor("ZodISODate", (inst, def) => {
  $ZodISODate.init(inst, def);
  ZodStringFormat.init(inst, def);
});
var ZodISOTime = /* @__PURE__ */ $constructor("ZodISOTime", (inst, def) => {
  $ZodISOTime.init(inst, def);
  ZodStringFormat.init(inst, def);
});
var ZodISODuration = /* @__PURE__ */ $constructor("ZodISODuration", (inst, def) => {
  $ZodISODuration.init(inst, def);
  ZodStringFormat.init(inst, def);
});
var ZodEmail = /* @__PURE__ */ $constructor("ZodEmail", (inst, def) => {
  $ZodEmail.init(inst, def);
  ZodStringFormat.init(inst, def);
});
var ZodGUID = /* @__PURE__ */ $constructor("ZodGUID", (inst, def) => {
  $ZodGUID.init(inst, def);
  ZodStringFormat.init(inst, def);
});
var ZodUUID = /* @__PURE__ */ $constructor("ZodUUID", (inst, def) => {
  $ZodUUID.init(inst, def);
  ZodStringFormat.init(inst, def);
});
var ZodURL = /* @__PURE__ */ $constructor("ZodURL", (inst, def) => {
  $ZodURL.init(inst, def);
  ZodStringFormat.init(inst, def);
});
var ZodEmoji = /* @__PURE__ */ $constructor("ZodEmoji", (inst, def) => {
  $ZodEmoji.init(inst, def);
  ZodStringFormat.init(inst, def);
});
var ZodNanoID = /* @__PURE__ */ $constructor("ZodNanoID", (inst, def) => {
  $ZodNanoID.init(inst, def);
  ZodStringFormat.init(inst, def);
});
var ZodCUID = /* @__PURE__ */ $constructor("ZodCUID", (inst, def) => {
  $ZodCUID.init(inst, def);
  ZodStringFormat.init(inst, def);
});
var ZodCUID2 = /* @__PURE__ */ $constructor("ZodCUID2", (inst, def) => {
  $ZodCUID2.init(inst, def);
  ZodStringFormat.init(inst, def);
});
var ZodULID = /* @__PURE__ */ $constructor("ZodULID", (inst, def) => {
  $ZodULID.init(inst, def);
  ZodStringFormat.init(inst, def);
});
var ZodXID = /* @__PURE__ */ $constructor("ZodXID", (inst, def) => {
  $ZodXID.init(inst, def);
  ZodStringFormat.init(inst, def);
});
var ZodKSUID = /* @__PURE__ */ $constructor("ZodKSUID", (inst, def) => {
  $ZodKSUID.init(inst, def);
  ZodStringFormat.init(inst, def);
});
var ZodIPv4 = /* @__PURE__ */ $constructor("ZodIPv4", (inst, def) => {
  $ZodIPv4.init(inst, def);
  ZodStringFormat.init(inst, def);
});
var ZodIPv6 = /* @__PURE__ */ $constructor("ZodIPv6", (inst, def) => {
  $ZodIPv6.init(inst, def);
  ZodStringFormat.init(inst, def);
});
var ZodCIDRv4 = /* @__PURE__ */ $constructor("ZodCIDRv4", (inst, def) => {
  $ZodCIDRv4.init(inst, def);
  ZodStringFormat.init(inst, def);
});
var ZodCIDRv6 = /* @__PURE__ */ $constructor("ZodCIDRv6", (inst, def) => {
  $ZodCIDRv6.init(inst, def);
  ZodStringFormat.init(inst, def);
});
var ZodBase64 = /* @__PURE__ */ $constructor("ZodBase64", (inst, def) => {
  $ZodBase64.init(inst, def);
  ZodStringFormat.init(inst, def);
});
var ZodBase64URL = /* @__PURE__ */ $constructor("ZodBase64URL", (inst, def) => {
  $ZodBase64URL.init(inst, def);
  ZodStringFormat.init(inst, def);
});
var ZodE164 = /* @__PURE__ */ $constructor("ZodE164", (inst, def) => {
  $ZodE164.init(inst, def);
  ZodStringFormat.init(inst, def);
});
var ZodJWT = /* @__PURE__ */ $constructor("ZodJWT", (inst, def) => {
  $ZodJWT.init(inst, def);
  ZodStringFormat.init(inst, def);
});
var ZodNumber = /* @__PURE__ */ $constructor(
  "ZodNumber",
  (inst, def) => {
    $ZodNumber.init(inst, def);
    ZodType.init(inst, def);
    inst._zod.processJSONSchema = (ctx, json, params) => numberProcessor(inst, ctx, json, params);
    inst.isFinite = true;
  },
  /* @__PURE__ */ derived({
    minValue: (inst) => {
      const { minimum, exclusiveMinimum } = aggregateChecks(inst);
      return Math.max(minimum ?? Number.NEGATIVE_INFINITY, exclusiveMinimum ?? Number.NEGATIVE_INFINITY);
    },
    maxValue: (inst) => {
      const { maximum, exclusiveMaximum } = aggregateChecks(inst);
      return Math.min(maximum ?? Number.POSITIVE_INFINITY, exclusiveMaximum ?? Number.POSITIVE_INFINITY);
    },
    isInt: (inst) => {
      const { isInt, multipleOf } = aggregateChecks(inst);
      return !!isInt || !!multipleOf?.some(Number.isSafeInteger);
    },
    format: (inst) => aggregateChecks(inst).format ?? null
  }, {
    gt(value, params) {
      return this.check(_gt(value, params));
    },
    gte(value, params) {
      return this.check(_gte(value, params));
    },
    min(value, params) {
      return this.check(_gte(value, params));
    },
    lt(value, params) {
      return this.check(_lt(value, params));
    },
    lte(value, params) {
      return this.check(_lte(value, params));
    },
    max(value, params) {
      return this.check(_lte(value, params));
    },
    int(params) {
      return this.check(int(params));
    },
    safe(params) {
      return this.check(int(params));
    },
    positive(params) {
      return this.check(_gt(0, params));
    },
    nonnegative(params) {
      return this.check(_gte(0, params));
    },
    negative(params) {
      return this.check(_lt(0, params));
    },
    nonpositive(params) {
      return this.check(_lte(0, params));
    },
    multipleOf(value, params) {
      return this.check(_multipleOf(value, params));
    },
    step(value, params) {
      return this.check(_multipleOf(value, params));
    },
    finite() {
      return this;
    }
  })
);
function number2(params) {
  return _number(ZodNumber, params);
}
var ZodNumberFormat = /* @__PURE__ */ $constructor("ZodNumberFormat", (inst, def) => {
  $ZodNumberFormat.init(inst, def);
  ZodNumber.init(inst, def);
});
function int(params) {
  return _int(ZodNumberFormat, params);
}
var ZodUnknown = /* @__PURE__ */ $constructor("ZodUnknown", (inst, def) => {
  $ZodUnknown.init(inst, def);
  ZodType.init(inst, def);
  inst._zod.processJSONSchema = (ctx, json, params) => unknownProcessor(inst, ctx, json, params);
});
function unknown() {
  return _unknown(ZodUnknown);
}
var ZodNever = /* @__PURE__ */ $constructor("ZodNever", (inst, def) => {
  $ZodNever.init(inst, def);
  ZodType.init(inst, def);
  inst._zod.processJSONSchema = (ctx, json, params) => neverProcessor(inst, ctx, json, params);
});
function never(params) {
  return _never(ZodNever, params);
}
var ZodArray = /* @__PURE__ */ $constructor("ZodArray", (inst, def) => {
  _ensureDefaultMemoizer();
  $ZodArray.init(inst, def);
  ZodType.init(inst, def);
  inst._zod.processJSONSchema = (ctx, json, params) => arrayProcessor(inst, ctx, json, params);
  inst.element = def.element;
}, {
  min(n3, params) {
    return this.check(_minLength(n3, params));
  },
  nonempty(params) {
    return this.check(_minLength(1, params));
  },
  max(n3, params) {
    return this.check(_maxLength(n3, params));
  },
  length(n3, params) {
    return this.check(_length(n3, params));
  },
  unwrap() {
    return this.element;
  }
});
function array(element, params) {
  return _array(ZodArray, element, params);
}
var ZodObject = /* @__PURE__ */ $constructor("ZodObject", (inst, def) => {
  _ensureDefaultMemoizer();
  $ZodObjectJIT.init(inst, def);
  ZodType.init(inst, def);
  inst._zod.processJSONSchema = (ctx, json, params) => objectProcessor(inst, ctx, json, params);
  installLazyProp(inst, "shape", (self) => self._zod.def.shape, false);
}, {
  keyof() {
    return _enum(Object.keys(this._zod.def.shape));
  },
  catchall(catchall) {
    return this.clone(mergeDefs(this._zod.def, { catchall }));
  },
  passthrough() {
    return this.clone(mergeDefs(this._zod.def, { catchall: unknown() }));
  },
  loose() {
    return this.clone(mergeDefs(this._zod.def, { catchall: unknown() }));
  },
  strict() {
    return this.clone(mergeDefs(this._zod.def, { catchall: never() }));
  },
  strip() {
    return this.clone(mergeDefs(this._zod.def, { catchall: void 0 }));
  },
  extend(incoming) {
    return extend(this, incoming);
  },
  safeExtend(incoming) {
    return safeExtend(this, incoming);
  },
  merge(other) {
    return merge(this, other);
  },
  pick(mask) {
    return pick(this, mask);
  },
  omit(mask) {
    return omit(this, mask);
  },
  partial(...args) {
    return partial(ZodOptional, this, args[0]);
  },
  exactPartial(...args) {
    return partial(ZodExactOptional, this, args[0], "exactPartial");
  },
  required(...args) {
    return required(ZodNonOptional, this, args[0]);
  }
});
function object(shape, params) {
  const def = {
    type: "object",
    shape: shape ?? {},
    ...normalizeParams(params)
  };
  return new ZodObject(def);
}
var ZodUnion = /* @__PURE__ */ $constructor("ZodUnion", (inst, def) => {
  $ZodUnion.init(inst, def);
  ZodType.init(inst, def);
  inst._zod.processJSONSchema = (ctx, json, params) => unionProcessor(inst, ctx, json, params);
  inst.options = def.options;
});
function union(options, params) {
  return new ZodUnion({
    type: "union",
    options,
    ...normalizeParams(params)
  });
}
var ZodDiscriminatedUnion = /* @__PURE__ */ $constructor("ZodDiscriminatedUnion", (inst, def) => {
  ZodUnion.init(inst, def);
  $ZodDiscriminatedUnion.init(inst, def);
});
function discriminatedUnion(discriminator, options, params) {
  return new ZodDiscriminatedUnion({
    type: "union",
    options,
    discriminator,
    ...normalizeParams(params)
  });
}
var ZodIntersection = /* @__PURE__ */ $constructor("ZodIntersection", (inst, def) => {
  $ZodIntersection.init(inst, def);
  ZodType.init(inst, def);
  inst._zod.processJSONSchema = (ctx, json, params) => intersectionProcessor(inst, ctx, json, params);
});
function intersection(left, right) {
  return new ZodIntersection({
    type: "intersection",
    left,
    right
  });
}
var ZodEnum = /* @__PURE__ */ $constructor("ZodEnum", (inst, def) => {
  $ZodEnum.init(inst, def);
  ZodType.init(inst, def);
  inst._zod.processJSONSchema = (ctx, json, params) => enumProcessor(inst, ctx, json, params);
  inst.enum = def.entries;
  inst.options = getEnumValues(def.entries);
  const keys = new Set(Object.keys(def.entries));
  inst.extract = (values, params) => {
    const newEntries = {};
    for (const value of values) {
      if (keys.has(value)) {
        newEntries[value] = def.entries[value];
      } else
        throw new Error(`Key ${value} not found in enum`);
    }
    return new ZodEnum({
      ...def,
      checks: [],
      ...normalizeParams(params),
      entries: newEntries
    });
  };
  inst.exclude = (values, params) => {
    const newEntries = { ...def.entries };
    for (const value of values) {
      if (keys.has(value)) {
        delete newEntries[value];
      } else
        throw new Error(`Key ${value} not found in enum`);
    }
    return new ZodEnum({
      ...def,
      checks: [],
      ...normalizeParams(params),
      entries: newEntries
    });
  };
});
function _enum(values, params) {
  const entries = Array.isArray(values) ? Object.fromEntries(values.map((v) => [v, v])) : values;
  return new ZodEnum({
    type: "enum",
    entries,
    ...normalizeParams(params)
  });
}
var ZodLiteral = /* @__PURE__ */ $constructor("ZodLiteral", (inst, def) => {
  $ZodLiteral.init(inst, def);
  ZodType.init(inst, def);
  inst._zod.processJSONSchema = (ctx, json, params) => literalProcessor(inst, ctx, json, params);
  inst.values = new Set(def.values);
  Object.defineProperty(inst, "value", {
    get() {
      if (def.values.length > 1) {
        throw new Error("This schema contains multiple valid literal values. Use `.values` instead.");
      }
      return def.values[0];
    }
  });
});
function literal(value, params) {
  return new ZodLiteral({
    type: "literal",
    values: Array.isArray(value) ? value : [value],
    ...normalizeParams(params)
  });
}
var ZodTransform = /* @__PURE__ */ $constructor("ZodTransform", (inst, def) => {
  _ensureDefaultMemoizer();
  $ZodTransform.init(inst, def);
  ZodType.init(inst, def);
  inst._zod.processJSONSchema = (ctx, json, params) => transformProcessor(inst, ctx, json, params);
  inst._zod.parse = (payload, _ctx) => {
    if (_ctx.direction === "backward") {
      throw new $ZodEncodeError(inst.constructor.name);
    }
    payload.addIssue = (issue2) => {
      if (typeof issue2 === "string") {
        payload.issues.push(issue(issue2, payload.value, def));
      } else {
        const _issue = issue(issue2);
        if (_issue.fatal)
          _issue.continue = false;
        _issue.code ?? (_issue.code = "custom");
        if (!("input" in _issue))
          _issue.input = payload.value;
        _issue.inst ?? (_issue.inst = inst);
        payload.issues.push(_issue);
      }
    };
    const start = payload.issues.length;
    const output = def.transform(payload.value, payload);
    if (output instanceof Promise) {
      return output.then((output2) => {
        payload.value = output2;
        if (payload.issues.length !== start)
          ownPaths(payload.issues, start);
        return payload;
      });
    }
    payload.value = output;
    if (payload.issues.length !== start)
      ownPaths(payload.issues, start);
    return payload;
  };
});
function transform(fn) {
  return new ZodTransform({
    type: "transform",
    transform: fn
  });
}
var ZodOptional = /* @__PURE__ */ $constructor("ZodOptional", (inst, def) => {
  $ZodOptional.init(inst, def);
  ZodType.init(inst, def);
  inst._zod.processJSONSchema = (ctx, json, params) => optionalProcessor(inst, ctx, json, params);
  inst.unwrap = () => inst._zod.def.innerType;
});
function optional(innerType) {
  return new ZodOptional({
    type: "optional",
    innerType
  });
}
var ZodExactOptional = /* @__PURE__ */ $constructor("ZodExactOptional", (inst, def) => {
  $ZodExactOptional.init(inst, def);
  ZodType.init(inst, def);
  inst._zod.processJSONSchema = (ctx, json, params) => optionalProcessor(inst, ctx, json, params);
  inst.unwrap = () => inst._zod.def.innerType;
});
function exactOptional(innerType) {
  return new ZodExactOptional({
    type: "optional",
    innerType
  });
}
var ZodNullable = /* @__PURE__ */ $constructor("ZodNullable", (inst, def) => {
  $ZodNullable.init(inst, def);
  ZodType.init(inst, def);
  inst._zod.processJSONSchema = (ctx, json, params) => nullableProcessor(inst, ctx, json, params);
  inst.unwrap = () => inst._zod.def.innerType;
});
function nullable(innerType) {
  return new ZodNullable({
    type: "nullable",
    innerType
  });
}
var ZodDefault = /* @__PURE__ */ $constructor("ZodDefault", (inst, def) => {
  $ZodDefault.init(inst, def);
  ZodType.init(inst, def);
  inst._zod.processJSONSchema = (ctx, json, params) => defaultProcessor(inst, ctx, json, params);
  inst.unwrap = () => inst._zod.def.innerType;
  inst.removeDefault = inst.unwrap;
});
function _default(innerType, defaultValue) {
  return new ZodDefault(defaultDef("default", innerType, defaultValue));
}
var ZodPrefault = /* @__PURE__ */ $constructor("ZodPrefault", (inst, def) => {
  $ZodPrefault.init(inst, def);
  ZodType.init(inst, def);
  inst._zod.processJSONSchema = (ctx, json, params) => prefaultProcessor(inst, ctx, json, params);
  inst.unwrap = () => inst._zod.def.innerType;
});
function prefault(innerType, defaultValue) {
  return new ZodPrefault(defaultDef("prefault", innerType, defaultValue));
}
var ZodNonOptional = /* @__PURE__ */ $constructor("ZodNonOptional", (inst, def) => {
  $ZodNonOptional.init(inst, def);
  ZodType.init(inst, def);
  inst._zod.processJSONSchema = (ctx, json, params) => nonoptionalProcessor(inst, ctx, json, params);
  inst.unwrap = () => inst._zod.def.innerType;
});
function nonoptional(innerType, params) {
  return new ZodNonOptional({
    type: "nonoptional",
    innerType,
    ...normalizeParams(params)
  });
}
var ZodCatch = /* @__PURE__ */ $constructor("ZodCatch", (inst, def) => {
  $ZodCatch.init(inst, def);
  ZodType.init(inst, def);
  inst._zod.processJSONSchema = (ctx, json, params) => catchProcessor(inst, ctx, json, params);
  inst.unwrap = () => inst._zod.def.innerType;
  inst.removeCatch = inst.unwrap;
});
function _catch(innerType, catchValue) {
  return new ZodCatch({
    type: "catch",
    innerType,
    catchValue: typeof catchValue === "function" ? catchValue : constantCatch(catchValue)
  });
}
var ZodPipe = /* @__PURE__ */ $constructor("ZodPipe", (inst, def) => {
  $ZodPipe.init(inst, def);
  ZodType.init(inst, def);
  inst._zod.processJSONSchema = (ctx, json, params) => pipeProcessor(inst, ctx, json, params);
  inst.in = def.in;
  inst.out = def.out;
});
function pipe(in_, out) {
  return new ZodPipe({
    type: "pipe",
    in: in_,
    out
    // ...util.normalizeParams(params),
  });
}
var ZodReadonly = /* @__PURE__ */ $constructor("ZodReadonly", (inst, def) => {
  $ZodReadonly.init(inst, def);
  ZodType.init(inst, def);
  inst._zod.processJSONSchema = (ctx, json, params) => readonlyProcessor(inst, ctx, json, params);
  inst.unwrap = () => inst._zod.def.innerType;
});
function readonly(innerType) {
  return new ZodReadonly({
    type: "readonly",
    innerType
  });
}
var ZodCustom = /* @__PURE__ */ $constructor("ZodCustom", (inst, def) => {
  $ZodCustom.init(inst, def);
  ZodType.init(inst, def);
  inst._zod.processJSONSchema = (ctx, json, params) => customProcessor(inst, ctx, json, params);
});
function custom(fn, _params) {
  return _custom(ZodCustom, fn ?? (() => true), _params);
}
function refine(fn, _params = {}) {
  return _refine(ZodCustom, fn, _params);
}
function superRefine(fn, params) {
  return _superRefine(fn, params);
}

// src/model/swarm-error.ts
var SwarmError = class extends AgentError {
};

// src/model/value-schemas.ts
var TEXT_CHARS_MAX = 4096;
var ID_PATTERN = /^[0-9a-z]{25}$/;
function idSchema() {
  return custom((value) => typeof value === "string" && ID_PATTERN.test(value));
}
var nodeIdSchema = idSchema();
var networkIdSchema = idSchema();
var clusterIdSchema = idSchema();
var attachmentIdSchema = idSchema();
var serviceIdSchema = idSchema();
var taskIdSchema = idSchema();
var secretIdSchema = idSchema();
var configIdSchema = idSchema();
var textSchema = string2().max(TEXT_CHARS_MAX);
var metaFields = { version: number2(), createdAtMs: number2(), updatedAtMs: number2() };
var genericResourceSchema = discriminatedUnion("kind", [
  object({ kind: literal("named"), name: textSchema, value: textSchema }),
  object({ kind: literal("discrete"), name: textSchema, value: number2() })
]);

// src/control/wire/refusal.ts
var text = textSchema;
var kind = _enum(["node", "network", "attachment", "service", "task", "secret", "config"]);
var detailSchema = union([
  discriminatedUnion("code", [
    object({ code: literal("SWARM_TOKEN_MALFORMED") }),
    object({ code: literal("SWARM_TOKEN_REFUSED") }),
    object({ code: literal("SWARM_NO_MANAGER") }),
    object({ code: literal("SWARM_NOT_FOUND"), kind, ref: text }),
    object({ code: literal("SWARM_AMBIGUOUS"), kind, ref: text, count: int() }),
    object({ code: literal("SWARM_NAME_TAKEN"), kind, name: text }),
    object({ code: literal("SWARM_IN_USE"), kind, id: text, by: text }),
    object({ code: literal("SWARM_OUT_OF_SEQUENCE") }),
    object({ code: literal("SWARM_NODE_NOT_DOWN"), nodeId: text }),
    object({ code: literal("SWARM_INVALID") }),
    object({ code: literal("SWARM_PRECONDITION") }),
    object({ code: literal("SWARM_INTERNAL") }),
    object({ code: literal("SWARM_NO_QUORUM") }),
    object({ code: literal("SWARM_OUTCOME_UNKNOWN") }),
    object({ code: literal("SWARM_LOCKED") }),
    object({ code: literal("SWARM_UNSUPPORTED") }),
    object({ code: literal("SWARM_NOT_ATTACHABLE"), network: text }),
    object({ code: literal("SWARM_EXHAUSTED"), what: text })
  ]),
  object({ code: text }).transform(() => ({ code: "SWARM_INVALID" }))
]);
var refusalSchema = object({ detail: detailSchema, message: text });
function refusalOf(error2) {
  return error2 instanceof SwarmError ? { detail: error2.detail, message: error2.message } : void 0;
}
function errorOf(refusal2) {
  return new SwarmError(refusal2.detail, refusal2.message);
}

// src/base/attempt.ts
function attempt(work) {
  try {
    return work();
  } catch {
    return void 0;
  }
}

// src/control/wire/frame.ts
var MESSAGE_BYTES_MAX = 1 << 20;
var ASSIGNMENTS_BYTES_MAX = 4 << 20;
var decoder = new TextDecoder("utf-8", { fatal: true });
function decodeJson(body) {
  return attempt(() => JSON.parse(decoder.decode(body)));
}

// src/control/store/wire/batch.ts
var BATCH_FORMAT = 1;
var encoder = new TextEncoder();
function decodeItems(entry) {
  const format = entry[0];
  if (format === void 0) return "malformed";
  if (format !== BATCH_FORMAT) return "format";
  const value = decodeJson(entry.subarray(1));
  if (!Array.isArray(value)) return "malformed";
  const items = [];
  for (const item of value) {
    if (!Array.isArray(item) || item.length !== 2) return "malformed";
    const [dedupe, command] = item;
    if (typeof dedupe !== "string" || typeof command !== "object" || command === null)
      return "malformed";
    items.push({ dedupe, command });
  }
  return items;
}

// src/model/feature-level.ts
var SUPPORTED_LEVEL = 12;
function levelOf(subject) {
  return subject?.featureLevel ?? 1;
}
var MULTICAST_DEFAULT_LEVEL = 12;
var KEEP_EXPIRED_LEVEL = 12;

// src/control/store/wire/snapshot.ts
var FORMAT = "shoal-store";
var schemaOf = (level) => level + 2;
var SNAPSHOT_SCHEMA = schemaOf(SUPPORTED_LEVEL);
var SNAPSHOT_SCHEMA_OLDEST = 2;
var END = "=end";
var LF = 10;
var CHUNK_CHARS = 65536;
var encoder2 = new TextEncoder();
function* encodeSnapshot(version2, lines, level = SUPPORTED_LEVEL) {
  let text2 = `${JSON.stringify({ format: FORMAT, schema: schemaOf(level), version: version2 })}
`;
  let count = 0;
  for (const line of lines) {
    text2 += `${JSON.stringify(line)}
`;
    count++;
    if (text2.length < CHUNK_CHARS) continue;
    yield encoder2.encode(text2);
    text2 = "";
  }
  yield encoder2.encode(`${text2}${JSON.stringify([END, "", count])}
`);
}
function decodeSnapshot(bytes) {
  const lines = [];
  let head;
  let offset = 0;
  while (offset < bytes.length) {
    const end = bytes.indexOf(LF, offset);
    const value = end === -1 ? void 0 : decodeJson(bytes.subarray(offset, end));
    if (head === void 0) {
      head = headOf(value);
      if (head === void 0) return { fault: "damaged", offsetBytes: offset };
      if (head.schema < SNAPSHOT_SCHEMA_OLDEST || head.schema > SNAPSHOT_SCHEMA)
        return { fault: "schema", schema: head.schema };
    } else {
      if (!isLine(value)) return { fault: "damaged", offsetBytes: offset };
      if (value[0] === END && value[2] === lines.length && end === bytes.length - 1)
        return { ...head, lines };
      lines.push(value);
    }
    offset = end + 1;
  }
  return { fault: "damaged", offsetBytes: offset };
}
function headOf(value) {
  if (typeof value !== "object" || value === null) return void 0;
  const { format, schema, version: version2 } = value;
  if (format !== FORMAT || typeof schema !== "number" || typeof version2 !== "number")
    return void 0;
  return { schema, version: version2 };
}
function isLine(value) {
  return Array.isArray(value) && value.length === 3 && typeof value[0] === "string" && typeof value[1] === "string";
}

// src/model/alerts/state.ts
var OPEN_ALERTS_MAX = 1e3;
function configure(old, { settings, era }, version2) {
  if (old && old.settings.webhook === settings.webhook && old.settings.format === settings.format)
    return { ...old, settings };
  return { settings, era, generation: version2, open: [], errors: { webhook: "", heartbeat: "" } };
}
function applyRecord(row, record2) {
  if (record2.generation !== row.generation) return row;
  const replaced = /* @__PURE__ */ new Set([...record2.closed, ...record2.opened.map(({ key }) => key)]);
  const kept = row.open.filter(({ key }) => !replaced.has(key));
  return {
    ...row,
    era: record2.era ?? row.era,
    open: [...kept, ...record2.opened].slice(0, OPEN_ALERTS_MAX),
    errors: { ...row.errors, ...record2.errors }
  };
}

// src/base/assert.ts
var AssertionFailed = class extends Error {
  name = "AssertionFailed";
};
function assert(condition, message) {
  if (!condition) throw new AssertionFailed(message);
}

// src/control/store/core/refuse.ts
function refuse(detail, message) {
  return new SwarmError(detail, message);
}
function invalid(message) {
  return refuse({ code: "SWARM_INVALID" }, message);
}
function precondition(message) {
  return refuse({ code: "SWARM_PRECONDITION" }, message);
}
function unsupported(message) {
  return refuse({ code: "SWARM_UNSUPPORTED" }, message);
}
function exhausted(what, message) {
  return refuse({ code: "SWARM_EXHAUSTED", what }, message);
}
function notFound(kind2, ref) {
  return refuse({ code: "SWARM_NOT_FOUND", kind: kind2, ref }, `${kind2} ${ref} not found`);
}

// src/base/ip-address.ts
var import_ipaddr = __toESM(require_ipaddr(), 1);
var DOTTED_DECIMAL = /^(?:(?:25[0-5]|2[0-4]\d|1\d\d|[1-9]?\d)(?:\.(?!$)|$)){4}$/;
function isDottedDecimal(text2) {
  return DOTTED_DECIMAL.test(text2);
}
function canonicalAddress(text2) {
  if (isDottedDecimal(text2)) return text2;
  if (!text2.includes(":") || !import_ipaddr.default.IPv6.isValid(text2)) return void 0;
  const parsed2 = import_ipaddr.default.IPv6.parse(text2);
  return parsed2.isIPv4MappedAddress() ? parsed2.toIPv4Address().toString() : parsed2.toRFC5952String();
}
function withoutPrefix(cidr) {
  return cidr.replace(/\/.*/, "");
}
function isInSubnet(address, cidr) {
  if (!import_ipaddr.default.isValid(address) || !import_ipaddr.default.isValidCIDR(cidr)) return false;
  const [parsed2, subnet] = [import_ipaddr.default.parse(address), import_ipaddr.default.parseCIDR(cidr)];
  return parsed2.kind() === subnet[0].kind() && parsed2.match(subnet);
}

// src/model/object-values.ts
var TASK_STATES = [
  "new",
  "pending",
  "assigned",
  "accepted",
  "preparing",
  "ready",
  "starting",
  "running",
  "complete",
  "shutdown",
  "failed",
  "rejected",
  "remove",
  "orphaned"
];

// src/model/service-model.ts
var PREDEFINED_NETWORKS = /* @__PURE__ */ new Set(["host", "bridge", "none"]);
function usesHostNetwork({ networks = [] }) {
  return networks.some(({ target }) => target === "host");
}
var PUBLISHED_PORTS_MAX = 4096;
var STATE_ORDER = new Map(
  TASK_STATES.map((state, at2) => [state, at2])
);
function compareTaskStates(a, b2) {
  return (STATE_ORDER.get(a) ?? 0) - (STATE_ORDER.get(b2) ?? 0);
}
function isTerminal(state) {
  return compareTaskStates(state, "running") > 0;
}
var copyVersion = ({ spec, specVersion, serviceLabels, ports: ports2 }) => ({
  spec,
  specVersion,
  serviceLabels,
  ports: ports2
});
function taskName(task) {
  return `${slotName(task)}.${task.id}`;
}
function slotName({
  serviceName,
  slot,
  nodeId
}) {
  return `${serviceName}.${slot > 0 ? slot : nodeId ?? ""}`;
}
var NAMESPACE_LABEL = "com.docker.stack.namespace";
function listNetworks({
  task,
  networks = []
}) {
  return task.networks?.length ? task.networks : networks;
}

// src/control/store/core/indexes.ts
function portKey(protocol, port2) {
  return `${protocol}/${port2}`;
}
function countReplicas({ mode }) {
  if (mode.kind === "replicated") return mode.replicas;
  return mode.kind === "replicated-job" ? mode.totalCompletions : 0;
}
var NO_ADDRESSES = /* @__PURE__ */ new Map();
var Indexes = class {
  #secrets = /* @__PURE__ */ new Map();
  #configs = /* @__PURE__ */ new Map();
  #services = /* @__PURE__ */ new Map();
  /** Sums up the replicas of the services that are not marked for removal. */
  replicas = 0;
  /** Sums up the sizes of all stacks' releases. */
  releaseChars = 0;
  #membersByStack = new MultiMap();
  #nodesByPeerId = /* @__PURE__ */ new Map();
  #addresses = /* @__PURE__ */ new Map();
  /** The further users of an address that a switchover shares. `#addresses` has the user with the lowest ID. */
  #sharers = new MultiMap();
  #attachmentsByNode = new MultiMap();
  #attachmentsByKey = /* @__PURE__ */ new Map();
  #tasksByService = new MultiMap();
  #tasksByNode = new MultiMap();
  #ingressPorts = new MultiMap();
  #hostPorts = new MultiMap();
  #stacksByVip = new MultiMap();
  #pinsByAddress = new MultiMap();
  /** Whether a pinned replica last had this address, given without its prefix length. */
  isPinnedAddress(networkName, address) {
    return this.#pinsByAddress.has(`${networkName} ${address}`);
  }
  /** The stacks whose deploy lock lists this fixed VIP. The lock may have expired. */
  stacksReserving(address) {
    return this.#stacksByVip.get(address);
  }
  /** Allocated addresses, without prefix length, and their users. */
  addressesOn(network) {
    return this.#addresses.get(network) ?? NO_ADDRESSES;
  }
  attachmentsOf(node2) {
    return this.#attachmentsByNode.get(node2);
  }
  attachmentByKey(node2, key) {
    return this.#attachmentsByKey.get(`${node2}/${key}`);
  }
  nodeByPeerId(peerId) {
    return this.#nodesByPeerId.get(peerId);
  }
  secretByName(name) {
    return this.#secrets.get(name);
  }
  configByName(name) {
    return this.#configs.get(name);
  }
  /** Excludes services marked for removal. */
  serviceByName(name) {
    return this.#services.get(name);
  }
  tasksOfService(service) {
    return this.#tasksByService.get(service);
  }
  tasksOnNode(node2) {
    return this.#tasksByNode.get(node2);
  }
  /** The keys of the rows that have the stack's label. Includes services marked for removal. */
  membersOf(table, stack) {
    return this.#membersByStack.get(`${table} ${stack}`);
  }
  /** Excludes services marked for removal. */
  publishersOf(protocol, port2) {
    const key = portKey(protocol, port2);
    return { ingress: this.#ingressPorts.get(key), host: this.#hostPorts.get(key) };
  }
  /** @param present Whether the row is added or removed. */
  index(table, row, present) {
    if (table === "attachment") this.#putAttachment(row, present);
    if (table === "task") this.#putTask(row, present);
    if (table === "secret") setName(this.#secrets, row, present);
    if (table === "config") setName(this.#configs, row, present);
    if (table === "service") this.#putService(row, present);
    if (table === "service" || table === "task" || table === "secret" || table === "config")
      this.#putMember(table, row, present);
    if (table === "pin") this.#putPins(row, present);
    if (table === "stack") {
      const { name, turn, chars } = row;
      this.releaseChars += present ? chars : -chars;
      for (const address of turn?.vips ?? []) this.#stacksByVip.set(address, name, present);
    }
    if (table === "node") {
      const node2 = row;
      setEntry(this.#nodesByPeerId, node2.peerId, node2.id, present);
    }
  }
  #putMember(table, row, present) {
    const stack = ("serviceLabels" in row ? row.serviceLabels : row.spec.labels)[NAMESPACE_LABEL];
    if (stack !== void 0) this.#membersByStack.set(`${table} ${stack}`, row.id, present);
  }
  #putPins({ service, pins }, present) {
    for (const { addresses = [] } of pins)
      for (const { network, address } of addresses)
        this.#pinsByAddress.set(`${network} ${withoutPrefix(address)}`, service, present);
  }
  #putTask({ id, serviceId, nodeId }, present) {
    this.#tasksByService.set(serviceId, id, present);
    if (nodeId !== void 0) this.#tasksByNode.set(nodeId, id, present);
  }
  /** A service marked for removal keeps the addresses in its row, but frees its name and ports. */
  #putService(row, present) {
    for (const { networkId, address } of row.endpoint.virtualIps)
      if (address !== void 0) this.#putAddress(networkId, address, row.id, present);
    if (row.pendingDelete === true) return;
    setName(this.#services, row, present);
    this.replicas += countReplicas(row.spec) * (present ? 1 : -1);
    for (const { publishMode, protocol, publishedPort } of row.endpoint.ports) {
      if (publishedPort === 0) continue;
      const key = portKey(protocol, publishedPort);
      const index2 = publishMode === "ingress" ? this.#ingressPorts : this.#hostPorts;
      index2.set(key, row.id, present);
    }
  }
  #putAddress(network, cidr, user, present) {
    const addresses = entryOf(this.#addresses, network, () => /* @__PURE__ */ new Map());
    const address = cidr.slice(0, cidr.indexOf("/"));
    const holder = addresses.get(address);
    const key = `${network} ${address}`;
    if (holder === void 0 || holder === user && !this.#sharers.has(key))
      setEntry(addresses, address, user, present);
    else {
      const users = /* @__PURE__ */ new Set([holder, user, ...this.#sharers.get(key)]);
      for (const one of users) this.#sharers.set(key, one, false);
      const [first, ...others] = [...users].filter((one) => present || one !== user).sort();
      setOrDelete(addresses, address, first);
      for (const one of others) this.#sharers.set(key, one, true);
    }
    if (addresses.size === 0) this.#addresses.delete(network);
  }
  #putAttachment(row, present) {
    for (const cidr of row.addresses) this.#putAddress(row.networkId, cidr, row.id, present);
    this.#attachmentsByNode.set(row.nodeId, row.id, present);
    setEntry(this.#attachmentsByKey, `${row.nodeId}/${row.key}`, row.id, present);
  }
};
function setName(index2, row, present) {
  setEntry(index2, row.spec.name, row.id, present);
}
function setEntry(index2, key, id, present) {
  setOrDelete(index2, key, present ? id : void 0);
}

// src/control/store/core/rows.ts
var TABLE_NAMES = [
  "cluster",
  "secrets",
  "node",
  "network",
  "cursor",
  "attachment",
  "secret",
  "config",
  "service",
  "task",
  "removed",
  "pin",
  "acme",
  "certificate",
  "stack",
  "alert",
  "backup",
  "credential",
  "exposure"
];

// src/control/store/core/state.ts
var ONLY_ROW = "only";
var State = class _State extends Indexes {
  #tables = Object.fromEntries(
    TABLE_NAMES.map((name) => [name, /* @__PURE__ */ new Map()])
  );
  #version = 0;
  static restore(snapshot) {
    const state = new _State();
    state.replace(snapshot);
    return state;
  }
  /** Replaces the contents in place: existing references to this state stay valid. */
  replace(snapshot) {
    for (const table of TABLE_NAMES)
      for (const [key, before] of this.#tables[table])
        this.#put({ table, key, before, after: void 0 }, true);
    for (const table of TABLE_NAMES)
      for (const [key, after] of snapshot.rows[table] ?? [])
        this.#put({ table, key, before: void 0, after }, true);
    this.#version = snapshot.version;
  }
  /** Incremented by each command that changes something; equals the version of the object changed last. */
  get version() {
    return this.#version;
  }
  row(table, key) {
    return this.#tables[table].get(key);
  }
  rows(table) {
    return this.#tables[table].values();
  }
  /** Returns the rows of those keys that exist, in the same order. */
  pick(table, keys) {
    return Array.from(keys, (key) => this.row(table, key)).filter((row) => row !== void 0);
  }
  size(table) {
    return this.#tables[table].size;
  }
  /** Applies the changes of one command and increments the version if there are any. */
  commit(changes) {
    for (const change2 of changes) this.#put(change2, true);
    if (changes.length > 0) this.#version++;
  }
  /** Undoes a commit, which must be the most recent one. */
  revert(changes) {
    for (const change2 of changes.toReversed()) this.#put(change2, false);
    if (changes.length > 0) this.#version--;
  }
  /** Cheap: rows are immutable and therefore shared. */
  snapshot() {
    const rows = Object.fromEntries(TABLE_NAMES.map((name) => [name, [...this.#tables[name]]]));
    return { version: this.#version, rows };
  }
  #put(change2, isCommit) {
    const table = this.#tables[change2.table];
    const from = isCommit ? change2.before : change2.after;
    const to = isCommit ? change2.after : change2.before;
    assert(table.get(change2.key) === from, `stale change of ${change2.table}`);
    if (from !== void 0) this.index(change2.table, from, false);
    setOrDelete(table, change2.key, to);
    if (to !== void 0) this.index(change2.table, to, true);
  }
};

// src/control/store/core/decision.ts
function change(state, table, key, after) {
  return { table, key, before: state.row(table, key), after };
}
function newMeta(state, atMs) {
  return { version: state.version + 1, createdAtMs: atMs, updatedAtMs: atMs };
}
function touched(state, row, atMs) {
  return { ...row, version: state.version + 1, updatedAtMs: atMs };
}
function checkVersion(row, version2) {
  if (version2 !== row.version)
    throw refuse({ code: "SWARM_OUT_OF_SEQUENCE" }, "update out of sequence");
}
function existing(state, table, id) {
  const row = state.row(table, id);
  if (row === void 0) throw notFound(table, id);
  return row;
}
function clusterOf(state) {
  const cluster = state.row("cluster", ONLY_ROW);
  assert(cluster !== void 0, "the first command creates the cluster");
  return cluster;
}
function secretsOf(state) {
  const secrets = state.row("secrets", ONLY_ROW);
  assert(secrets !== void 0, "the first command creates the cluster");
  return secrets;
}

// src/control/store/core/decide-alert.ts
function configureAlerts(state, { configuration }) {
  const old = state.row("alert", ONLY_ROW);
  const row = configuration && configure(old, configuration, state.version);
  return { id: "", changes: row === old ? [] : [change(state, "alert", ONLY_ROW, row)] };
}
function recordAlerts(state, { record: record2 }) {
  const old = state.row("alert", ONLY_ROW);
  const row = old && applyRecord(old, record2);
  return { id: "", changes: row === old ? [] : [change(state, "alert", ONLY_ROW, row)] };
}

// src/model/backup/group-switches.ts
function applySwitchEvent(all, event, version2) {
  const { attempt: attempt2 } = event;
  const old = all.find((one) => one.attempt === attempt2);
  if (event.change === "begin") {
    const items = new Set(event.members.map(({ item }) => item));
    const isBusy = all.some(
      ({ decision, members: members2 }) => !decision && members2.some(({ item }) => items.has(item))
    );
    return old || isBusy ? all : [...all, { attempt: attempt2, members: event.members, version: version2 }];
  }
  if (old === void 0 || event.change === "resolved" !== (old.decision !== void 0))
    return all;
  const next = event.change === "resolved" ? { ...old, version: version2, members: old.members.filter(({ item }) => item !== event.item) } : { ...old, version: version2, ...event.change !== "renew" && { decision: event.change } };
  return all.flatMap((one) => one !== old ? one : next.members.length > 0 ? next : []);
}

// src/model/backup/rotation.ts
var ROTATION_PARTS = 20;
var NEW_ROTATION = { nextPart: 1, startsMs: [], isDamaged: false };
function advanceRotation(old, check, startMs) {
  if (check.part !== old.nextPart) return old;
  if (check.isDamaged) return { ...old, isDamaged: true };
  return {
    nextPart: check.part % ROTATION_PARTS + 1,
    startsMs: [...old.startsMs, startMs].slice(-ROTATION_PARTS),
    isDamaged: false
  };
}

// src/model/backup/state.ts
function configure2(old, given, atMs) {
  const { settings, repositoryId, era, splitsDumps } = given;
  if (old?.repositoryId === repositoryId) return { ...old, settings, configuredAtMs: atMs };
  return {
    settings,
    repositoryId,
    era,
    ...splitsDumps && { splitsDumps },
    configuredAtMs: atMs,
    run: 0,
    isRunning: false,
    isRequested: false,
    retry: 0,
    startedAtMs: atMs,
    coveredAtMs: atMs,
    endedAtMs: atMs,
    heldUntilMs: 0,
    checkedAtMs: 0,
    items: [],
    ...old?.switches && { switches: old.switches }
  };
}
function applyEvent(row, event, atMs, version2) {
  if ("run" in event && !(row.isRunning && row.run === event.run)) return row;
  switch (event.type) {
    case "switch": {
      const { switches: old = [], ...rest2 } = row;
      const switches = applySwitchEvent(old, event, version2);
      return switches === old ? row : { ...rest2, ...switches.length > 0 && { switches } };
    }
    case "request":
      return {
        ...row,
        era: event.era,
        isRequested: true,
        isRunning: row.isRunning && row.era === event.era
      };
    case "hold": {
      const held = { ...row, era: event.era, heldUntilMs: atMs + event.ms };
      if (event.ms === 0 && event.era === row.era) return held;
      return { ...held, isRunning: false, isRequested: false, startedAtMs: row.coveredAtMs };
    }
    case "hold_end":
      return row.heldUntilMs === event.heldUntilMs ? { ...row, heldUntilMs: 0 } : row;
    case "start": {
      const isHeld = atMs < row.heldUntilMs && !row.isRequested;
      if (row.isRunning || isHeld || row.run !== event.previousRun) return row;
      const started = { ...row, run: version2, isRunning: true, isRequested: false };
      return event.isRetry && !row.isRequested ? { ...started, retry: row.retry + 1 } : { ...started, retry: 0, startedAtMs: atMs };
    }
    case "item": {
      const { item, run } = event;
      const old = row.items.find((one) => one.item === item);
      const sinceMs = old?.failure?.sinceMs ?? atMs;
      const state = "success" in event ? { item, run, success: event.success } : { ...old, item, run, failure: { error: event.error, sinceMs } };
      return { ...row, items: [...row.items.filter((one) => one !== old), state] };
    }
    case "adopt": {
      if (row.isRunning || row.run !== event.lastRun) return row;
      const adopted = event.results.map(({ item, success }) => ({ item, run: row.run, success }));
      const names = new Set(adopted.map(({ item }) => item));
      return { ...row, items: [...row.items.filter(({ item }) => !names.has(item)), ...adopted] };
    }
    case "end": {
      const { maintenanceError: _2, ...rest2 } = row;
      const existing2 = new Set(event.items);
      return {
        ...rest2,
        isRunning: false,
        endedAtMs: atMs,
        coveredAtMs: row.startedAtMs,
        checkedAtMs: event.isChecked ? atMs : row.checkedAtMs,
        items: row.items.filter(({ item }) => existing2.has(item)),
        ...event.error !== void 0 && { maintenanceError: event.error },
        ...event.check && {
          rotation: advanceRotation(row.rotation ?? NEW_ROTATION, event.check, row.startedAtMs)
        }
      };
    }
  }
}

// src/control/store/core/decide-backup.ts
function configureBackups(state, { configuration, atMs }) {
  const old = state.row("backup", ONLY_ROW);
  const row = configuration && configure2(old, configuration, atMs);
  return { id: "", changes: row === old ? [] : [change(state, "backup", ONLY_ROW, row)] };
}
function advanceBackups(state, { event, atMs }) {
  const old = state.row("backup", ONLY_ROW);
  const row = old && applyEvent(old, event, atMs, state.version);
  const changes = row === old ? [] : [change(state, "backup", ONLY_ROW, row)];
  return { id: String(state.version), changes };
}

// src/base/sentence.ts
var FIELD = /\{(\w*)\}/g;
function writeSentence(template, fields = {}) {
  return template.replace(FIELD, (_2, name) => String(fields[name] ?? ""));
}
function readSentence(template, text2) {
  const [opening = "", ...parts] = template.split(FIELD);
  if (!text2.startsWith(opening)) return void 0;
  const fields = {};
  let at2 = opening.length;
  for (let i = 0; i < parts.length; i += 2) {
    const words = parts[i + 1];
    const end = i + 2 === parts.length ? text2.length - words.length : text2.indexOf(words, at2);
    if (end < at2 || !text2.startsWith(words, end)) return void 0;
    fields[parts[i]] = text2.slice(at2, end);
    at2 = end + words.length;
  }
  return at2 === text2.length ? fields : void 0;
}

// src/model/task-reasons.ts
var DATA_WAITS = {
  dataNodeUnfit: {
    text: "waits for its data on node {node}, which is not suitable ({obstacles})",
    shown: "waits for its data on a node that is not suitable ({obstacles})"
  },
  dataNodeRemoved: onDataNode("was removed"),
  dataNodeLeft: onDataNode("has left the swarm"),
  dataNodeDown: onDataNode("is down"),
  dataNodeNotReady: onDataNode("is not ready"),
  dataNodeDrained: onDataNode("is drained"),
  dataNodePaused: onDataNode("is paused"),
  dataSpread: {
    text: "waits for its data, which is spread over the nodes {nodes}",
    shown: "waits for its data, which is spread over several nodes"
  },
  dataUnplaced: {
    text: "waits for its data until service {service} has a node",
    shown: "waits for its data until a pinned service has a node"
  },
  dataRefused: {
    text: "waits for its data on node {node}: {why}",
    shown: "waits for its data: a volume is missing, has other data or has another writer"
  },
  /** A newer release may have further reasons. */
  dataOther: { text: "waits for its data{why}", shown: "waits for its data" }
};
function onDataNode(state) {
  return {
    text: `waits for its data on node {node}, which ${state}`,
    shown: `waits for its data on a node that ${state}`
  };
}
var IMAGE_PROGRESS = {
  imageSought: { text: "looking for the image on other nodes" },
  imageAwaited: {
    text: "waiting for {node}, which fetches the image",
    shown: "waiting for a node that fetches the image"
  },
  imageQueued: {
    text: "waiting for {node}, which is busy with images",
    shown: "waiting for a node that is busy with images"
  },
  imagePulling: { text: "pulling the image for its site" },
  imageDownloading: {
    text: "pulling the image: {have} MB of {total} MB",
    shown: "pulling the image"
  },
  imageInterrupted: { text: "the download of the image was interrupted, and will resume" },
  imageFetching: {
    text: "fetching the image from {source}",
    shown: "fetching the image from another node"
  },
  imageLoading: { text: "loading the image" }
};
var CAUSES = {
  unhealthy: { text: "unhealthy container" },
  notReady: {
    text: "not ready after {seconds} s: {lack}; it listens on {ports}: {remedy}",
    shown: "the task did not become ready"
  },
  /** Also matches `awaitsReady`, which is all that older clients know. */
  overdue: {
    text: "not ready yet: {lack}; it listens on {ports}; it keeps running because {why}: {remedy}",
    shown: "the task is overdue, and keeps running"
  },
  awaitsReady: {
    text: "not ready yet: {lack}; it listens on {ports}",
    shown: "the task is not ready yet"
  },
  outOfMemory: { text: "out of memory", foreign: /out of memory/i },
  engineStopped: { text: "the container was stopped through its engine" },
  engineRestarted: { text: "the container ended in a restart of its engine" },
  endedUnseen: { text: "the container exited with 0 while its agent was away" },
  hostShutDown: { text: "the task was stopped: its host was shut down" },
  lost: { text: "the task was lost: its node was restarted or cleaned up" },
  supervisorKilled: { text: "the task supervisor was killed" },
  commandNotFound: { foreign: /executable file not found/i, shown: "the command was not found" },
  noCommand: { foreign: /no command specified/i, shown: "no command specified" },
  workingDirectory: {
    foreign: /working directory|chdir to cwd/i,
    shown: "the working directory is missing or invalid"
  },
  noUser: { foreign: /unable to find user/i, shown: "the user or group does not exist" },
  noGroup: { foreign: /unable to find group/i, shown: "the user or group does not exist" },
  noBindSource: {
    foreign: /bind source path does not exist/i,
    shown: "the source of a bind mount does not exist"
  },
  template: { foreign: /expanding |failed to expand/i, shown: "a template cannot be expanded" },
  notExecutable: { foreign: /exec: "/i, shown: "the command is missing or not executable" },
  awaitsSecret: {
    text: "waiting for secret {name} from a manager",
    shown: "waits for a secret or config from a manager"
  },
  awaitsConfig: {
    text: "waiting for config {name} from a manager",
    shown: "waits for a secret or config from a manager"
  },
  awaitsPredecessor: { text: "waiting for the previous task to stop using the volumes" },
  suspended: { text: "stopped for its replacement" },
  heldDown: { text: "held down by a fault" },
  needsEngine: {
    text: "image {image} needs a container engine, and this node has none: start one or use the image host",
    shown: "the node has no container engine"
  },
  oldEngine: {
    text: "{option} needs Docker {needed}, and this node's engine is {found}: upgrade the engine or remove the option",
    shown: "the container engine is too old for an option"
  },
  builtImageLost: {
    text: "no node can supply the built image{why}: run 'shoal stack deploy' again where its source is",
    shown: "no node can supply the built image"
  },
  wrongPlatform: {
    text: "the image is for {platform}, but this node is {own}: build it for that platform, or constrain the service by node.platform.arch",
    shown: "the image is for another platform"
  },
  imageRefused: {
    foreign: /pull access denied|unauthorized/i,
    shown: "the registry refused access to the image"
  },
  imageNotFound: {
    foreign: /no such image|manifest (?:unknown|for)/i,
    shown: "the image was not found"
  },
  imageUnresolved: { foreign: /resolve reference/i, shown: "the image cannot be pulled" },
  imageUnsupplied: {
    text: "no other node can supply the image{why}: make its registry reachable, or correct the image",
    shown: "the image cannot be pulled"
  },
  ...IMAGE_PROGRESS,
  pullFailed: { foreign: /pull|registry|\/v2\//i, shown: "the image cannot be pulled" },
  engineUnreachable: {
    foreign: /container engine/i,
    shown: "the container engine is not available"
  },
  deviceDriver: {
    foreign: /could not select device driver|unresolvable CDI/i,
    shown: "the container engine does not know a device"
  },
  unplugged: { text: "a device of the task was unplugged" },
  nodeDown: {
    text: "node {node} is down: this is the task's last known state",
    shown: "its node is down: this is the last known state"
  },
  awaitsWriter: {
    text: "waits until the previous task on node {node} has stopped, because both would write to the same data",
    shown: "waits until the previous task has stopped, because both would write to the same data"
  },
  notAccepted: {
    text: "node {node} has not accepted the task: check its agent, and the control port (2377/tcp by default) and the MTU on its path to the managers",
    shown: "its node has not accepted the task"
  },
  nodeDeleted: {
    text: "Task belonged to a node that has been deleted",
    shown: "its node has been deleted"
  },
  noncompliant: { text: "assigned node no longer meets constraints" },
  noAddress: {
    text: "no available IPv{family} address is left on network {network}",
    shown: "a network has no free address"
  },
  notAttached: {
    text: "networks not attached{why}",
    shown: "its networks were not attached in time"
  },
  portInUse: {
    foreign: /is in use on this node|port is already allocated/i,
    shown: "the port is in use on this node"
  },
  portUnopened: { foreign: /cannot be opened/i, shown: "the port cannot be opened" },
  awaitsDependency: {
    text: "waiting for a dependency: {lack}",
    shown: "waiting for a dependency"
  },
  awaitsCluster: { text: "waiting for its cluster: {text}", shown: "waiting for its cluster" },
  rolledBackByCluster: {
    text: "update rolled back with its cluster, because {evidence}",
    shown: "update rolled back because another member of its cluster has failed"
  },
  pausedByCluster: {
    text: "update paused before it touched this member, because {evidence}",
    shown: "update paused because another member of its cluster has failed"
  },
  siteHeld: { text: "the site is held: {lack}", shown: "the site is held" },
  awaitsNodes: {
    text: "update waiting for the agent on {nodes}, which is not responding",
    shown: "update waiting for an agent that is not responding"
  },
  pausedForNodes: {
    text: "update paused: the agent on {nodes} is not responding, so clients there could not reach new tasks; restart that agent and the update resumes, or set the service label shoal.ready-timeout=off to update without it",
    shown: "update paused until an agent responds again"
  },
  pausedWithRemedy: {
    text: "update paused: the agent on {nodes} is not responding, so clients there could not reach new tasks; restart that agent and the update resumes, or run {command} to update without it",
    shown: "update paused until an agent responds again"
  },
  updatePaused: afterFailure("update paused"),
  updateRolledBack: afterFailure("update rolled back"),
  serverErrors: {
    text: "update rolled back: {after} of the requests were answered with 5xx while its tasks ran, and {before} before",
    shown: "update rolled back because more requests were answered with 5xx"
  },
  held: {
    text: "{what} held: requests fail with 5xx, and {finding}; {remedy}",
    shown: "held because requests fail with 5xx"
  },
  deferred: {
    text: "{what} held: {failure}, but {pending}; {remedy}",
    shown: "held until the rest of the stack has changed"
  },
  stillDown: {
    text: "{what} held: the {version} version is not serving ({evidence}); {remedy}",
    shown: "held because no task is serving"
  },
  rollbackPaused: afterFailure("rollback paused"),
  rollbackRefused: {
    text: "the spec before cannot be used any more: {why}",
    shown: "the previous spec cannot be used any more"
  },
  mount: {
    foreign: /\b(?:mount(?:s|ing)?|volumes?|tmpfs)\b/,
    shown: "a mount or volume cannot be set up"
  },
  setUp: {
    text: "{what}: cannot be set up",
    foreign: /mount|volume|tmpfs/i,
    shown: "a mount or volume cannot be set up"
  },
  logOption: { foreign: /log driver|max-size|max-file/i, shown: "a log option is invalid" },
  sysctl: { foreign: /sysctl|\/proc\/sys\//i, shown: "a sysctl is invalid" },
  ulimit: { foreign: /ulimit/i, shown: "a ulimit is invalid" },
  capability: { foreign: /capability/i, shown: "a capability is invalid" },
  signal: { foreign: /invalid signal/i, shown: "the stop signal is invalid" },
  hostName: {
    foreign: /invalid (?:hostname|hosts|dns)/i,
    shown: "a host name or DNS setting is invalid"
  },
  diskFull: { foreign: /no space left on device/i, shown: "no space left on device" },
  denied: { foreign: /permission denied/i, shown: "permission denied" },
  noFile: { foreign: /no such file or directory/i, shown: "no such file or directory" },
  unsupported: { foreign: /not support/i, shown: "an option is not supported on the node" },
  pending: { text: "pending task scheduling" },
  assigned: { text: "scheduler assigned task to node" },
  confirmed: { text: "scheduler confirmed task can run on preassigned node" },
  awaitsAddresses: { text: "waiting for addresses" },
  enforced: { text: "task rejected by constraint enforcer" },
  updating: { text: "update in progress" },
  updated: { text: "update completed" },
  rollingBack: { text: "rollback in progress" },
  rolledBack: { text: "rollback completed" },
  rollbackRequested: { text: "manually requested rollback" }
};
function afterFailure(what) {
  return {
    text: `${what} due to failure or early termination of task {task}`,
    shown: `${what} after a task failed`
  };
}
var FRAMES = {
  noNode: { text: "no suitable node ({obstacles})" },
  noNodeAtAll: { text: "no suitable node" },
  exit: { text: "task: non-zero exit ({exitCode}){cause}" },
  withDeadline: { text: "{message}; shoal.ready-timeout allows {seconds} s" },
  startedWithWarning: { text: "started, but {warning}" },
  ofTask: { text: "task: {what}" },
  lastFailure: { text: "the last task failed: {error}" },
  blocked: { text: "{error}: check {blockers}" },
  taskNote: { text: "{state} ({error})" },
  nodeNote: { text: "{before} \u2192 {after}" }
};
var STORE_REFUSALS = {
  blobName: {
    text: "invalid name, only 64 [a-zA-Z0-9-_.] characters allowed, and the start and end character must be [a-zA-Z0-9]"
  },
  blobChanged: { text: "only updates to Labels are allowed" },
  lastManager: { text: "attempting to demote the last manager of the swarm" },
  poolOverlaps: { text: "Pool overlaps with other one on this address space" },
  portTaken: { text: "port '{port}' is already in use by service '{name}' ({id}) as {use}" }
};
var ORDER_FAILURES = {
  noIssuer: { text: "the swarm has no issuer" },
  badBinding: { text: "the secret that shoal.acme.eab names {fault}" },
  issuerUnreachable: { text: "the request to the issuer failed: {error}" },
  notAcme: { text: "the issuer's answer is no ACME {what}" }
};
var REASONS = { ...DATA_WAITS, ...CAUSES, ...FRAMES, ...STORE_REFUSALS, ...ORDER_FAILURES };
function writeReason(code, ...[fields]) {
  return writeSentence(REASONS[code].text, fields);
}

// src/base/compare-fields.ts
function compareFields(rules) {
  const all = Object.entries(rules);
  const compared = all.flatMap(
    ([name, rule]) => rule === "ignored" ? [] : { name, isEqual: rule === "value" ? void 0 : rule }
  );
  return (a, b2) => {
    for (const { name, isEqual: isEqual2 } of compared)
      if (a[name] !== b2[name] && !isEqual2?.(a[name], b2[name])) return false;
    return true;
  };
}

// src/model/access.ts
var ACCESS_LEVEL = 9;
var hasSameItems = (a, b2) => isSameSet(new Set(a), new Set(b2));
var isSameRights = compareFields({
  role: "value",
  stacks: hasSameItems,
  grants: hasSameItems
});
var hasExpired = ({ expiresAtMs }, nowMs) => expiresAtMs !== void 0 && nowMs > expiresAtMs;

// src/model/backup/label-values.ts
var SHELL_COMMAND = {
  wanted: "a shell command of at most 4096 characters",
  parse: (text2) => text2 !== "" && text2.length <= 4096 && !text2.includes("\0") ? text2 : void 0
};
var MOUNT_TARGETS = {
  wanted: "mount targets separated by commas, such as /cache, or / for all mounts",
  parse(text2) {
    const targets = text2.split(",").map((target) => target.trim());
    return targets.length <= 64 && targets.every((one) => one.startsWith("/")) ? targets : void 0;
  }
};

// src/model/clusters.ts
var CLUSTERS_LEVEL = 12;
var NAME = /^[a-z\d][\w.-]{0,62}$/;
var CLUSTER_SYNTAX = {
  wanted: "a name, optionally with the word together, such as etcd or minio,together",
  parse(text2) {
    const [name = "", ...options] = text2.toLowerCase().split(",", 3).map((word) => word.trim());
    if (!NAME.test(name)) return void 0;
    if (options.length === 0) return { name, order: "in-turn" };
    return options.join() === "together" ? { name, order: "together" } : void 0;
  }
};
var UNCHECKED_MONITOR_MS = 15e3;

// node_modules/croner/dist/croner.js
function b(n3, e, t, r = 0, s = 0, i = 0, a = 0) {
  let u = n3 >= 0 && n3 < 100, o = Date.UTC(u ? n3 + 400 : n3, e, t, r, s, i, a);
  return u ? o - 126227808e5 : o;
}
function J(n3) {
  return b(n3.y, n3.m - 1, n3.d, n3.h, n3.i, n3.s);
}
function Z(n3, e) {
  return n3.y === e.y && n3.m === e.m && n3.d === e.d && n3.h === e.h && n3.i === e.i && n3.s === e.s;
}
function ne(n3) {
  let e = /^\s*(?:[+-]\d{6}|\d{4})-\d{2}-\d{2}/.exec(n3), t = e ? n3.slice(e[0].length) : n3.substring(9);
  return /z/i.test(t) || t.includes("+") || t.includes("-");
}
function ve(n3, e) {
  let t = new Date(Date.parse(n3));
  if (isNaN(t)) throw new Error("Invalid ISO8601 passed to timezone parser.");
  let r = /^\s*([+-]\d{6}|\d{4})-(\d{2})-(\d{2})/.exec(n3);
  if (r && Number(r[3]) > new Date(b(Number(r[1]), Number(r[2]), 0)).getUTCDate()) throw new Error("Invalid ISO8601 passed to timezone parser.");
  if (ne(n3)) return { tp: O(t.getUTCFullYear(), t.getUTCMonth() + 1, t.getUTCDate(), t.getUTCHours(), t.getUTCMinutes(), t.getUTCSeconds(), "Etc/UTC"), ms: t.getUTCMilliseconds() };
  let s = /^\s*((?:[+-]\d{6}|\d{4})-\d{2}-\d{2})(?:[Tt ](\d{2}:\d{2}(?::\d{2}(?:\.\d+)?)?))?\s*$/.exec(n3), i = s ? new Date(Date.parse(`${s[1]}T${s[2] ?? "00:00:00"}Z`)) : void 0;
  return i && !isNaN(i.getTime()) ? { tp: O(i.getUTCFullYear(), i.getUTCMonth() + 1, i.getUTCDate(), i.getUTCHours(), i.getUTCMinutes(), i.getUTCSeconds(), e), ms: i.getUTCMilliseconds() } : { tp: O(t.getFullYear(), t.getMonth() + 1, t.getDate(), t.getHours(), t.getMinutes(), t.getSeconds(), e), ms: t.getMilliseconds() };
}
function G(n3, e, t) {
  let { tp: r, ms: s } = ve(n3, e);
  return new Date(re(r, t).getTime() + s);
}
function re(n3, e) {
  let t = Y(n3);
  if (t.kind === "single") return t.date;
  if (t.kind === "ambiguous") return t.earlier;
  if (e) throw new Error("Invalid date passed to fromTZ()");
  return t.after;
}
function Y(n3) {
  let e = J(n3), t = (a) => L(new Date(a), n3.tz), r = e - t(e), s = _(new Date(r), n3.tz);
  if (Z(s, n3)) {
    let a = J(s) - r, u = r - (t(r - K) - a);
    if (u < r && Z(_(new Date(u), n3.tz), n3)) return { kind: "ambiguous", earlier: new Date(u), later: new Date(r) };
    let o = r + (a - t(r + K));
    return o > r && Z(_(new Date(o), n3.tz), n3) ? { kind: "ambiguous", earlier: new Date(r), later: new Date(o) } : { kind: "single", date: new Date(r) };
  }
  let i = e - (J(s) - r);
  return Z(_(new Date(i), n3.tz), n3) ? { kind: "single", date: new Date(i) } : { kind: "gap", before: new Date(Math.min(r, i)), after: new Date(Math.max(r, i)) };
}
function L(n3, e) {
  return J(_(n3, e)) - (n3.getTime() - n3.getUTCMilliseconds());
}
function j(n3, e, t) {
  let r = L(new Date(n3), t);
  for (; e - n3 > 1e3; ) {
    let s = n3 + Math.floor((e - n3) / 2e3) * 1e3;
    L(new Date(s), t) === r ? n3 = s : e = s;
  }
  return e;
}
function de(n3, e) {
  let t = Y(_(new Date(n3), e));
  if (t.kind === "ambiguous") return n3 < t.later.getTime() ? "earlier" : "later";
}
var we = b(1, 0, 1);
var K = 864e5;
var fe = /* @__PURE__ */ new Map();
function _(n3, e) {
  if (e === void 0) return O(n3.getFullYear(), n3.getMonth() + 1, n3.getDate(), n3.getHours(), n3.getMinutes(), n3.getSeconds());
  let t = fe.get(e), r;
  try {
    t || (t = new Intl.DateTimeFormat("en-US", { timeZone: e, year: "numeric", month: "numeric", day: "numeric", hour: "numeric", minute: "numeric", second: "numeric", hour12: false }), fe.set(e, t)), r = t.formatToParts(n3);
  } catch (a) {
    let u = a instanceof Error ? a.message : String(a);
    throw new RangeError(`toTZ: Invalid timezone '${e}' or date. Please provide a valid IANA timezone (e.g., 'America/New_York', 'Europe/Stockholm'). Original error: ${u}`);
  }
  let s = { year: 0, month: 0, day: 0, hour: 0, minute: 0, second: 0 };
  for (let a of r) (a.type === "year" || a.type === "month" || a.type === "day" || a.type === "hour" || a.type === "minute" || a.type === "second") && (s[a.type] = parseInt(a.value, 10));
  if (isNaN(s.year) || isNaN(s.month) || isNaN(s.day) || isNaN(s.hour) || isNaN(s.minute) || isNaN(s.second)) throw new Error(`toTZ: Failed to parse all date components from timezone '${e}'. This may indicate an invalid date or timezone configuration. Parsed components: ${JSON.stringify(s)}`);
  let i = n3.getTime() - we;
  return (i < -K || i < K && s.month === 12) && (s.year = 1 - s.year), s.hour === 24 && (s.hour = 0), { y: s.year, m: s.month, d: s.day, h: s.hour, i: s.minute, s: s.second, tz: e };
}
function O(n3, e, t, r, s, i, a) {
  return { y: n3, m: e, d: t, h: r, i: s, s: i, tz: a };
}
var _e = ["second", "minute", "hour", "day", "month", "dayOfWeek", "year"];
function q(n3, e, t) {
  return Object.assign(n3, { field: _e[e], value: t[e] });
}
var $ = 32;
var D = 31 | $;
var X = [1, 2, 4, 8, 16];
var ce = { "5-part": [5], "6-part": [6], "7-part": [7], "5-or-6-parts": [5, 6], "6-or-7-parts": [6, 7] };
var Me = { second: [0, 59], minute: [0, 59], hour: [0, 23], day: [0, 30], nearestWeekdays: [0, 30], month: [0, 11], dayOfWeek: [0, 6], year: [1, 9999] };
var Oe = Object.freeze(Array(1e4).fill(1));
var W = class n {
  pattern;
  timezone;
  mode;
  alternativeWeekdays;
  sloppyRanges;
  fixedTimeRule;
  second;
  minute;
  hour;
  day;
  month;
  dayOfWeek;
  year;
  lastDayOfMonth;
  lastWeekday;
  nearestWeekdays;
  starDOM;
  starDOW;
  starYear;
  useAndLogic;
  isFixedTime;
  constructor(e, t, r) {
    this.pattern = e, this.timezone = t, this.mode = r?.mode ?? "auto", this.alternativeWeekdays = r?.alternativeWeekdays ?? false, this.sloppyRanges = r?.sloppyRanges ?? false, this.fixedTimeRule = r?.fixedTimeRule ?? "single-value", this.second = Array(60).fill(0), this.minute = Array(60).fill(0), this.hour = Array(24).fill(0), this.day = Array(31).fill(0), this.month = Array(12).fill(0), this.dayOfWeek = Array(7).fill(0), this.year = [], this.lastDayOfMonth = false, this.lastWeekday = false, this.nearestWeekdays = Array(31).fill(0), this.starDOM = false, this.starDOW = false, this.starYear = false, this.useAndLogic = false, this.isFixedTime = false, this.parse();
  }
  parse() {
    if (!(typeof this.pattern == "string" || this.pattern instanceof String)) throw new TypeError("CronPattern: Pattern has to be of type string.");
    this.pattern.indexOf("@") >= 0 && (this.pattern = this.handleNicknames(this.pattern).trim());
    let e = this.pattern.match(/\S+/g) || [""], t = e.length;
    if (e.length < 5 || e.length > 7) throw new TypeError("CronPattern: invalid configuration format ('" + this.pattern + "'), exactly five, six, or seven space separated parts are required.");
    if (this.mode !== "auto") {
      let o = Object.prototype.hasOwnProperty.call(ce, this.mode) ? ce[this.mode] : [0];
      if (!o.includes(t)) throw new TypeError(`CronPattern: mode '${this.mode}' requires exactly ${o.join(" or ")} parts, but pattern '${this.pattern}' has ${t} parts.`);
    }
    e.length === 5 && e.unshift("0"), e.length === 6 && e.push("*");
    let r = e.slice(), s = (o, h) => {
      try {
        h();
      } catch (l) {
        throw q(l, o, r);
      }
    };
    if (this.pattern.indexOf("?") >= 0) for (let o = 0; o < e.length; o++) e[o] = e[o].replace(/\?/g, "*");
    if (this.starDOM = e[3].split(",")[0] === "*", e[3].toUpperCase().indexOf("L") >= 0) {
      let o = e[3].split(",");
      if (o.some((h) => h === "" || h.toUpperCase() !== "L" && h.toUpperCase() !== "LW" && /l/i.test(h))) throw q(new TypeError("CronPattern: Syntax error, L and LW have to be values of their own in day-of-month ('" + e[3] + "')."), 3, r);
      o.some((h) => h.toUpperCase() === "L") && (this.lastDayOfMonth = true), o.some((h) => h.toUpperCase() === "LW") && (this.lastWeekday = true), e[3] = o.filter((h) => !/^LW?$/i.test(h)).join(",");
    }
    if (e[6] == "*" && (this.starYear = true), e[4].length >= 3 && s(4, () => {
      e[4] = this.replaceAlpha(e[4], n.MONTH_NAMES);
    }), e[5].length >= 3) {
      let o = this.alternativeWeekdays ? n.DAY_NAMES_QUARTZ : n.DAY_NAMES;
      s(5, () => {
        e[5] = this.replaceAlpha(e[5], o);
      });
    }
    if (e[5].startsWith("+") && (this.useAndLogic = true, e[5] = e[5].substring(1), e[5] === "")) throw q(new TypeError("CronPattern: Day-of-week field cannot be empty after '+' modifier."), 5, r);
    this.starDOW = e[5].split(",")[0] === "*", this.throwAtIllegalCharacters(e, r), s(0, () => this.partToArray("second", e[0], 0, 1)), s(1, () => this.partToArray("minute", e[1], 0, 1)), s(2, () => this.partToArray("hour", e[2], 0, 1)), s(3, () => this.partToArray("day", e[3], -1, 1)), s(4, () => this.partToArray("month", e[4], -1, 1));
    let i = this.alternativeWeekdays ? -1 : 0;
    s(5, () => this.partToArray("dayOfWeek", e[5], i, D)), e[6] === "*" ? this.year = Oe : (this.year = Array(1e4).fill(0), s(6, () => this.partToArray("year", e[6], 0, 1))), !this.alternativeWeekdays && this.dayOfWeek[7] && (this.dayOfWeek[0] = this.dayOfWeek[7]);
    let a = this.fixedTimeRule === "single-value", u = (o, h) => !o.includes("*") && !o.includes("/") && (!a || h.filter((l) => l).length === 1);
    this.isFixedTime = u(e[0], this.second) && u(e[1], this.minute) && u(e[2], this.hour);
  }
  partToArray(e, t, r, s) {
    let i = this[e];
    if (t === "" && !(e === "day" && (this.lastDayOfMonth || this.lastWeekday))) throw new TypeError("CronPattern: configuration entry " + e + " (" + t + ") is empty, check for trailing spaces.");
    if (t === "*") return i.fill(s);
    let a = t.split(",");
    if (a.length > 1) for (let u of a) this.partToArray(e, u, r, s);
    else t.includes("-") && t.includes("/") ? this.handleRangeWithStepping(t, e, r, s) : t.includes("-") ? this.handleRange(t, e, r, s) : t.includes("/") ? this.handleStepping(t, e, r, s) : t !== "" && this.handleNumber(t, e, r, s);
  }
  throwAtIllegalCharacters(e, t) {
    for (let r = 0; r < e.length; r++) if ((r === 3 ? /[^/*0-9,\-WwLl]+/ : r === 5 ? /[^/*0-9,\-#Ll]+/ : /[^/*0-9,\-]+/).test(e[r])) throw q(new TypeError("CronPattern: configuration entry " + r + " (" + e[r] + ") contains illegal characters."), r, t);
  }
  handleNumber(e, t, r, s) {
    let i = this.extractNth(e, t), a = e.toUpperCase().includes("W");
    if (t !== "day" && a) throw new TypeError("CronPattern: Nearest weekday modifier (W) only allowed in day-of-month.");
    a && (t = "nearestWeekdays");
    let u = a ? i[0].replace(/W$/i, "") : i[0], o = n.toNumber(u) + r;
    if (isNaN(o)) {
      let h = t === "nearestWeekdays" ? "day" : t;
      throw new TypeError("CronPattern: " + h + " is not a number: '" + e + "'");
    }
    this.setPart(t, o, i[1] || s);
  }
  validatePartIndex(e, t) {
    e === "dayOfWeek" && t === 7 && !this.alternativeWeekdays && (t = 0);
    let [r, s] = Me[e];
    if (t < r || t > s) throw new RangeError("CronPattern: Invalid value for " + this.writtenValue(e, t) + (e === "year" ? " (supported range: 1-9999)" : ""));
    return t;
  }
  writtenValue(e, t) {
    switch (e) {
      case "day":
      case "month":
        return e + ": " + (t + 1);
      case "nearestWeekdays":
        return "day: " + (t + 1) + "W";
      case "dayOfWeek":
        return e + ": " + (this.alternativeWeekdays ? t + 1 : t);
      default:
        return e + ": " + t;
    }
  }
  setPart(e, t, r) {
    if (!Object.prototype.hasOwnProperty.call(this, e)) throw new TypeError("CronPattern: Invalid part specified: " + e);
    let s = this.validatePartIndex(e, t);
    if (e === "dayOfWeek") {
      this.setNthWeekdayOfMonth(s, r);
      return;
    }
    this[e][s] = r;
  }
  static toNumber(e) {
    return /^\d+$/.test(e) ? parseInt(e, 10) : NaN;
  }
  validateNotNaN(e, t) {
    if (isNaN(e)) throw new TypeError(t);
  }
  validateRange(e, t, r, s, i) {
    if (e > t) throw new TypeError("CronPattern: From value is larger than to value: '" + i + "'");
    if (r !== void 0) {
      if (r === 0) throw new TypeError("CronPattern: Syntax error, illegal stepping: 0");
      let a = s === "year" ? this[s].length - 1 : this[s].length;
      if (r > a) throw new TypeError("CronPattern: Syntax error, steps cannot be greater than maximum value of part (" + a + ")");
    }
  }
  rangeEnd(e, t, r) {
    return r === "dayOfWeek" && this.alternativeWeekdays && e > t && e >= 0 && e <= 6 && t >= 0 && t <= 6 ? t + 7 : t;
  }
  handleRangeWithStepping(e, t, r, s) {
    if (e.toUpperCase().includes("W")) throw new TypeError("CronPattern: Syntax error, W is not allowed in ranges with stepping.");
    let i = this.extractNth(e, t), a = i[0].match(/^(\d+)-(\d+)\/(\d+)$/);
    if (a === null) throw new TypeError("CronPattern: Syntax error, illegal range with stepping: '" + e + "'");
    let [, u, o, h] = a, l = parseInt(u, 10) + r, f = parseInt(o, 10) + r, d = parseInt(h, 10), c = this.rangeEnd(l, f, t);
    this.validateRange(l, c, d, t, e), this.validatePartIndex(t, l), this.validatePartIndex(t, f);
    for (let p = l; p <= c; p += d) this.setPart(t, c > f ? p % 7 : p, i[1] || s);
  }
  extractNth(e, t) {
    let r = e, s;
    if (r.includes("#")) {
      if (t !== "dayOfWeek") throw new Error("CronPattern: nth (#) only allowed in day-of-week field");
      let i = r.split("#");
      if (i.length !== 2 || i[1] === "") throw new TypeError("CronPattern: Syntax error, illegal nth weekday: '" + e + "'");
      r = i[0], s = i[1];
    } else if (r.toUpperCase().endsWith("L")) {
      if (t !== "dayOfWeek") throw new Error("CronPattern: L modifier only allowed in day-of-week field (use L alone for day-of-month)");
      s = "L", r = r.slice(0, -1);
    }
    return [r, s];
  }
  handleRange(e, t, r, s) {
    if (e.toUpperCase().includes("W")) throw new TypeError("CronPattern: Syntax error, W is not allowed in a range.");
    let i = this.extractNth(e, t), a = i[0].split("-");
    if (a.length !== 2) throw new TypeError("CronPattern: Syntax error, illegal range: '" + e + "'");
    let u = n.toNumber(a[0]) + r, o = n.toNumber(a[1]) + r;
    this.validateNotNaN(u, "CronPattern: Syntax error, illegal lower range (NaN)"), this.validateNotNaN(o, "CronPattern: Syntax error, illegal upper range (NaN)");
    let h = this.rangeEnd(u, o, t);
    this.validateRange(u, h, void 0, t, e);
    for (let l = u; l <= h; l++) this.setPart(t, h > o ? l % 7 : l, i[1] || s);
  }
  handleStepping(e, t, r, s) {
    if (e.toUpperCase().includes("W")) throw new TypeError("CronPattern: Syntax error, W is not allowed in parts with stepping.");
    let i = this.extractNth(e, t), a = i[0].split("/");
    if (a.length !== 2) throw new TypeError("CronPattern: Syntax error, illegal stepping: '" + e + "'");
    if (this.sloppyRanges) a[0] === "" && (a[0] = "*");
    else {
      if (a[0] === "") throw new TypeError("CronPattern: Syntax error, stepping with missing prefix ('" + e + "') is not allowed. Use wildcard (*/step) or range (min-max/step) instead.");
      if (a[0] !== "*") throw new TypeError("CronPattern: Syntax error, stepping with numeric prefix ('" + e + "') is not allowed. Use wildcard (*/step) or range (min-max/step) instead.");
    }
    let u = a[0] === "*", o = 0;
    u || (o = n.toNumber(a[0]) + r, this.validateNotNaN(o, "CronPattern: Syntax error, illegal stepping start (NaN)"));
    let h = n.toNumber(a[1]);
    if (this.validateNotNaN(h, "CronPattern: Syntax error, illegal stepping: (NaN)"), this.validateRange(0, this[t].length - 1, h, t, e), u) t === "year" && (o = h);
    else {
      if (t === "dayOfWeek" && !this.alternativeWeekdays && o === 7) {
        this.setPart(t, 7, i[1] || s);
        return;
      }
      o = this.validatePartIndex(t, o);
    }
    for (let l = o; l < this[t].length; l += h) this.setPart(t, l, i[1] || s);
  }
  replaceAlpha(e, t) {
    let r = e;
    for (let [s, i] of Object.entries(t)) r = r.replace(new RegExp(s, "gi"), (a, u, o) => {
      let h = u + a.length - 3, l = o.charAt(h - 1), f = o.charAt(h + 3);
      if (/[a-z\d/#]/i.test(l) || /[a-km-z\d]/i.test(f)) throw new TypeError(`CronPattern: Syntax error, a month or day name has to stand alone ('${e}').`);
      return a.charAt(0) === "-" && /(^|[^a-z\d])sun$/i.test(o.slice(0, u)) ? "-0" : i;
    });
    return r;
  }
  static DAY_NAMES = { "-sun": "-7", sun: "0", mon: "1", tue: "2", wed: "3", thu: "4", fri: "5", sat: "6" };
  static DAY_NAMES_QUARTZ = { sun: "1", mon: "2", tue: "3", wed: "4", thu: "5", fri: "6", sat: "7" };
  static MONTH_NAMES = { jan: "1", feb: "2", mar: "3", apr: "4", may: "5", jun: "6", jul: "7", aug: "8", sep: "9", oct: "10", nov: "11", dec: "12" };
  static NICKNAME_MAP = { "@yearly": "0 0 1 1 *", "@annually": "0 0 1 1 *", "@monthly": "0 0 1 * *", "@weekly": "0 0 * * SUN", "@daily": "0 0 * * *", "@midnight": "0 0 * * *", "@hourly": "0 * * * *" };
  handleNicknames(e) {
    let t = e.trim().toLowerCase();
    if (t === "@reboot") throw new TypeError("CronPattern: @reboot is not supported in this environment. This is an event-based trigger that requires system startup detection.");
    return n.NICKNAME_MAP[t] || e;
  }
  setNthWeekdayOfMonth(e, t) {
    if (typeof t != "number" && t.toUpperCase() === "L") this.dayOfWeek[e] = this.dayOfWeek[e] | $;
    else if (t === D) this.dayOfWeek[e] = D;
    else if (t < 6 && t > 0) this.dayOfWeek[e] = this.dayOfWeek[e] | X[t - 1];
    else throw new TypeError(`CronPattern: nth weekday out of range, should be 1-5 or L. Value: ${t}, Type: ${typeof t}`);
  }
};
var Pe = [31, 28, 31, 30, 31, 30, 31, 31, 30, 31, 30, 31];
var y = [["month", "year", 0], ["day", "month", -1], ["hour", "day", 0], ["minute", "hour", 0], ["second", "minute", 0]];
var m = class n2 {
  tz;
  instantMs;
  instantFields;
  ms;
  second;
  minute;
  hour;
  day;
  month;
  year;
  constructor(e, t) {
    if (this.tz = t, e && e instanceof Date) if (!isNaN(e)) this.fromDate(e);
    else throw new TypeError("CronDate: Invalid date passed to CronDate constructor");
    else if (e == null) this.fromDate(/* @__PURE__ */ new Date());
    else if (e && typeof e == "string") this.fromString(e);
    else if (e instanceof n2) this.fromCronDate(e);
    else throw new TypeError("CronDate: Invalid type (" + typeof e + ") passed to CronDate constructor");
  }
  getLastDayOfMonth(e, t) {
    return t !== 1 ? Pe[t] : new Date(b(e, t + 1, 0)).getUTCDate();
  }
  getLastWeekday(e, t) {
    let r = this.getLastDayOfMonth(e, t), i = new Date(b(e, t, r)).getUTCDay();
    return i === 0 ? r - 2 : i === 6 ? r - 1 : r;
  }
  getNearestWeekday(e, t, r) {
    let s = this.getLastDayOfMonth(e, t);
    if (r > s) return -1;
    let a = new Date(b(e, t, r)).getUTCDay();
    return a === 0 ? r === s ? r - 2 : r + 1 : a === 6 ? r === 1 ? r + 2 : r - 1 : r;
  }
  isNthWeekdayOfMonth(e, t, r, s) {
    let i = Math.floor((r - 1) / 7);
    return X[i] & s ? true : !!(s & $) && r + 7 > this.getLastDayOfMonth(e, t);
  }
  fromDate(e) {
    if (this.tz !== void 0) if (typeof this.tz == "number") this.fromUTCFields(e), this.minute += this.tz, this.apply();
    else try {
      let t = _(e, this.tz);
      this.ms = e.getMilliseconds(), this.second = t.s, this.minute = t.i, this.hour = t.h, this.day = t.d, this.month = t.m - 1, this.year = t.y, this.cacheInstant(e.getTime() - this.ms);
    } catch (t) {
      let r = t instanceof Error ? t.message : String(t);
      throw new TypeError(`CronDate: Failed to convert date to timezone '${this.tz}'. This may happen with invalid timezone names or dates. Original error: ${r}`);
    }
    else this.ms = e.getMilliseconds(), this.second = e.getSeconds(), this.minute = e.getMinutes(), this.hour = e.getHours(), this.day = e.getDate(), this.month = e.getMonth(), this.year = e.getFullYear(), this.cacheInstant(e.getTime() - this.ms);
  }
  fromUTCFields(e) {
    this.ms = e.getUTCMilliseconds(), this.second = e.getUTCSeconds(), this.minute = e.getUTCMinutes(), this.hour = e.getUTCHours(), this.day = e.getUTCDate(), this.month = e.getUTCMonth(), this.year = e.getUTCFullYear();
  }
  cacheInstant(e) {
    this.instantMs = e;
    let { year: t, month: r, day: s, hour: i, minute: a, second: u } = this;
    this.instantFields = [t, r, s, i, a, u, this.tz];
  }
  cachedInstant() {
    let e = this.instantFields;
    if (!(e === void 0 || e[6] !== this.tz) && !(e[5] !== this.second || e[4] !== this.minute || e[3] !== this.hour) && !(e[2] !== this.day || e[1] !== this.month || e[0] !== this.year)) return this.instantMs;
  }
  fromCronDate(e) {
    if (this.tz !== void 0 && this.tz !== e.tz) {
      this.fromDate(new Date(e.getTime() + (typeof e.tz == "string" ? e.ms : 0)));
      return;
    }
    this.tz = e.tz, this.year = e.year, this.month = e.month, this.day = e.day, this.hour = e.hour, this.minute = e.minute, this.second = e.second, this.ms = e.ms, this.instantMs = e.instantMs, this.instantFields = e.instantFields;
  }
  apply() {
    if (this.month > 11 || this.month < 0 || this.day > this.getLastDayOfMonth(this.year, this.month) || this.day < 1 || this.hour > 23 || this.minute > 59 || this.second > 59 || this.hour < 0 || this.minute < 0 || this.second < 0) {
      let e = /* @__PURE__ */ new Date(0);
      return e.setUTCFullYear(this.year, this.month, this.day), e.setUTCHours(this.hour, this.minute, this.second, this.ms), this.fromUTCFields(e), true;
    } else return false;
  }
  fromString(e) {
    if (typeof this.tz == "number") {
      if (ne(e)) return this.fromDate(G(e));
      this.fromUTCFields(G(e, "Etc/UTC")), this.apply();
    } else return this.fromDate(G(e, this.tz));
  }
  _matchDayValue(e, t, r, s) {
    let i = e;
    if (!i) {
      for (let a = 0; a < r.nearestWeekdays.length; a++) if (r.nearestWeekdays[a]) {
        let u = this.getNearestWeekday(this.year, this.month, a + 1);
        if (u !== -1 && u === t) {
          i = 1;
          break;
        }
      }
    }
    if (r.lastWeekday) {
      let a = this.getLastWeekday(this.year, this.month);
      t === a && (i = 1);
    }
    if (r.lastDayOfMonth) {
      let a = this.getLastDayOfMonth(this.year, this.month);
      t === a && (i = 1);
    }
    if (!r.starDOW) {
      let a = new Date(b(this.year, this.month, 1, 0, 0, 0, 0)).getUTCDay(), u = r.dayOfWeek[(a + (t - 1)) % 7];
      u && u & D && (u = this.isNthWeekdayOfMonth(this.year, this.month, t, u) ? 1 : 0), r.useAndLogic ? i = i && u : !s.domAndDow && !r.starDOM ? i = i || u : i = i && u;
    }
    return i;
  }
  _findMatch(e, t, r, s, i) {
    let a = this[t], u = t === "day" ? this.getLastDayOfMonth(this.year, this.month) : 0, o = this[t] + s, h = i === 1 ? (l) => l < r[t].length : (l) => l >= 0;
    for (let l = o; h(l); l += i) {
      let f = r[t][l];
      if (t === "day") {
        if (l - s > u) continue;
        f = this._matchDayValue(f, l - s, r, e);
      }
      if (f) return this[t] = l - s, a !== this[t] ? 2 : 1;
    }
    return 3;
  }
  recurse(e, t, r) {
    let s = this.year, i = r;
    for (; typeof i == "number"; ) {
      if (e.starYear && Math.abs(this.year - s) > 400) return null;
      i = this.recurseStep(e, t, i);
    }
    return i;
  }
  recurseStep(e, t, r) {
    if (r === 0 && !e.starYear) {
      if (this.year >= 0 && this.year < e.year.length && e.year[this.year] === 0) {
        let i = -1;
        for (let a = this.year + 1; a < e.year.length && a < 1e4; a++) if (e.year[a] === 1) {
          i = a;
          break;
        }
        if (i === -1) return null;
        this.year = i, this.month = 0, this.day = 1, this.hour = 0, this.minute = 0, this.second = 0, this.ms = 0;
      }
      if (this.year >= 1e4) return null;
    }
    let s = this._findMatch(t, y[r][0], e, y[r][2], 1);
    if (s > 1) {
      let i = r + 1;
      for (; i < y.length; ) this[y[i][0]] = -y[i][2], i++;
      if (s === 3) {
        if (this[y[r][1]]++, this[y[r][0]] = -y[r][2], this.apply(), r === 0 && !e.starYear) {
          for (; this.year >= 0 && this.year < e.year.length && e.year[this.year] === 0 && this.year < 1e4; ) this.year++;
          if (this.year >= 1e4 || this.year >= e.year.length) return null;
        }
        return 0;
      } else if (this.apply()) return r - 1;
    }
    return r += 1, r >= y.length ? this : this.year >= 1e4 ? null : r;
  }
  increment(e, t, r) {
    return this.instantMs = void 0, this.instantFields = void 0, this.second += t.interval !== void 0 && t.interval > 1 && r ? t.interval : 1, this.ms = 0, this.apply(), this.year > 9999 ? null : (this.year < 1 && (this.year = 1, this.month = 0, this.day = 1, this.hour = 0, this.minute = 0, this.second = 0), this.recurse(e, t, 0));
  }
  decrement(e, t, r = true) {
    this.instantMs = void 0, this.instantFields = void 0;
    let s = t.interval !== void 0 && t.interval >= 1;
    return (this.ms === 0 || s) && (this.second -= s && r ? t.interval : 1), this.ms = 0, this.apply(), this.year < 1 ? null : (this.year > 9999 && (this.year = 9999, this.month = 11, this.day = 31, this.hour = 23, this.minute = 59, this.second = 59), this.recurseBackward(e, t, 0));
  }
  recurseBackward(e, t, r) {
    let s = this.year, i = r;
    for (; typeof i == "number"; ) {
      if (e.starYear && Math.abs(this.year - s) > 400) return null;
      i = this.recurseBackwardStep(e, t, i);
    }
    return i;
  }
  recurseBackwardStep(e, t, r) {
    if (r === 0 && !e.starYear) {
      if (this.year >= 0 && this.year < e.year.length && e.year[this.year] === 0) {
        let i = -1;
        for (let a = this.year - 1; a >= 0; a--) if (e.year[a] === 1) {
          i = a;
          break;
        }
        if (i === -1) return null;
        this.year = i, this.month = 11, this.day = 31, this.hour = 23, this.minute = 59, this.second = 59, this.ms = 0;
      }
      if (this.year < 1) return null;
    }
    let s = this._findMatch(t, y[r][0], e, y[r][2], -1);
    if (s > 1) {
      let i = r + 1;
      for (; i < y.length; ) {
        let a = y[i][0], u = y[i][2], o = this.getMaxPatternValue(a, e, u);
        this[a] = o, i++;
      }
      if (s === 3) {
        if (this[y[r][1]]--, r === 0) {
          let o = this.getLastDayOfMonth(this.year, this.month);
          this.day > o && (this.day = o);
        }
        if (r === 1) if (this.day <= 0) this.day = 1;
        else {
          let o = this.year, h = this.month;
          for (; h < 0; ) h += 12, o--;
          for (; h > 11; ) h -= 12, o++;
          let l = this.getLastDayOfMonth(o, h);
          this.day > l && (this.day = l);
        }
        this.apply();
        let a = y[r][0], u = y[r][2];
        if (this[a] = this.getMaxPatternValue(a, e, u), this.apply(), r === 0) {
          let o = y[1][2], h = this.getMaxPatternValue("day", e, o);
          h !== this.day && (this.day = h, this.hour = this.getMaxPatternValue("hour", e, y[2][2]), this.minute = this.getMaxPatternValue("minute", e, y[3][2]), this.second = this.getMaxPatternValue("second", e, y[4][2]));
        }
        if (r === 0 && !e.starYear) {
          for (; this.year >= 0 && this.year < e.year.length && e.year[this.year] === 0; ) this.year--;
          if (this.year < 1) return null;
        }
        return 0;
      } else if (this.apply()) return r - 1;
    }
    return r += 1, r >= y.length ? this : this.year < 1 ? null : r;
  }
  getMaxPatternValue(e, t, r) {
    let s = t[e].length - 1 - r;
    for (let i = t[e].length - 1; i >= 0; i--) if (t[e][i]) {
      s = i - r;
      break;
    }
    if (e === "day") {
      let i = this.getLastDayOfMonth(this.year, this.month);
      return t.lastWeekday || t.nearestWeekdays.some((a) => a) || t.lastDayOfMonth || !t.starDOW ? i : Math.min(s, i);
    }
    return s;
  }
  getDate(e) {
    if (!e && typeof this.tz != "number") {
      let t = this.cachedInstant();
      if (t !== void 0) return new Date(t + (this.tz === void 0 ? this.ms : 0));
    }
    if (e || this.tz === void 0) {
      if (this.year >= 0 && this.year < 100) {
        let t = /* @__PURE__ */ new Date(0);
        return t.setFullYear(this.year, this.month, this.day), t.setHours(this.hour, this.minute, this.second, this.ms), t;
      }
      return new Date(this.year, this.month, this.day, this.hour, this.minute, this.second, this.ms);
    } else return typeof this.tz == "number" ? new Date(b(this.year, this.month, this.day, this.hour, this.minute - this.tz, this.second, this.ms)) : re(O(this.year, this.month + 1, this.day, this.hour, this.minute, this.second, this.tz), false);
  }
  getTime() {
    return this.getDate(false).getTime();
  }
  match(e, t) {
    if (this.year < 1 || this.year > 9999 || !e.starYear && (this.year >= e.year.length || e.year[this.year] === 0)) return false;
    for (let r = 0; r < y.length; r++) {
      let s = y[r][0], i = y[r][2], a = this[s];
      if (a + i < 0 || a + i >= e[s].length) return false;
      let u = e[s][a + i];
      if (s === "day" && (u = this._matchDayValue(u, a, e, t)), !u) return false;
    }
    return true;
  }
};
function se(n3) {
  n3 = { ...n3 }, delete n3.name, n3.domAndDow === void 0 && (n3.domAndDow = n3.legacyMode !== void 0 ? !n3.legacyMode : false), n3.legacyMode = !n3.domAndDow;
  let e = (r, s) => r === void 0 ? s : r;
  if (n3.paused = e(n3.paused, false), n3.maxRuns = e(n3.maxRuns, 1 / 0), n3.catch = e(n3.catch, false), n3.unref = e(n3.unref, false), n3.mode = e(n3.mode, "auto"), n3.alternativeWeekdays = e(n3.alternativeWeekdays, false), n3.sloppyRanges = e(n3.sloppyRanges, false), n3.fixedTimeRule = e(n3.fixedTimeRule, "single-value"), n3.allowPast = e(n3.allowPast, false), n3.interval = n3.interval === void 0 ? 0 : parseInt(n3.interval.toString(), 10), n3.utcOffset = n3.utcOffset === void 0 ? void 0 : parseInt(n3.utcOffset.toString(), 10), n3.dayOffset = n3.dayOffset === void 0 ? 0 : parseInt(n3.dayOffset.toString(), 10), !["auto", "5-part", "6-part", "7-part", "5-or-6-parts", "6-or-7-parts"].includes(n3.mode)) throw new Error("CronOptions: mode must be one of 'auto', '5-part', '6-part', '7-part', '5-or-6-parts', or '6-or-7-parts'.");
  if (!["single-value", "no-wildcard"].includes(n3.fixedTimeRule)) throw new Error("CronOptions: fixedTimeRule must be one of 'single-value' or 'no-wildcard'.");
  n3.timezone === "" && (n3.timezone = void 0);
  let t = n3.timezone ?? n3.utcOffset;
  if (n3.startAt && (n3.startAt = me(new m(n3.startAt, t))), n3.stopAt && (n3.stopAt = me(new m(n3.stopAt, t))), isNaN(n3.interval)) throw new Error("CronOptions: Supplied value for interval is not a number");
  if (n3.interval < 0) throw new Error("CronOptions: Supplied value for interval can not be negative");
  if (n3.utcOffset !== void 0) {
    if (isNaN(n3.utcOffset)) throw new Error("CronOptions: Invalid value passed for utcOffset, should be number representing minutes offset from UTC.");
    if (n3.utcOffset < -870 || n3.utcOffset > 870) throw new Error("CronOptions: utcOffset out of bounds.");
    if (n3.timezone) throw new Error("CronOptions: Combining 'utcOffset' with 'timezone' is not allowed.");
  }
  if (n3.unref !== true && n3.unref !== false) throw new Error("CronOptions: Unref should be either true, false or undefined(false).");
  if (isNaN(n3.dayOffset)) throw new Error("CronOptions: Invalid value passed for dayOffset, should be a number representing days to offset.");
  return n3;
}
function me(n3) {
  return n3.ms ? (n3.ms = 0, new m(new Date(n3.getTime() + 1e3), n3.tz)) : n3;
}
function I(n3) {
  return typeof n3 == "function";
}
function ye(n3) {
  typeof Deno < "u" && typeof Deno.unrefTimer < "u" ? Deno.unrefTimer(n3) : n3 && typeof n3.unref < "u" && n3.unref();
}
var ie = (n3) => (n3 < 10 ? "0" : "") + n3;
var Q = { everyMinute: "Every minute", everySecond: "Every second", everyXMinutes: (n3) => `every ${n3} minutes`, everyXSeconds: (n3) => `every ${n3} seconds`, everyXHours: (n3) => `of every ${n3} hours`, everyXMonths: (n3) => `every ${n3} months`, everyXYears: (n3) => `every ${n3} years`, timeOfDay: (n3, e, t) => `${ie(n3)}:${ie(e)}` + (t === void 0 ? "" : `:${ie(t)}`), atTime: (n3) => `At ${n3}`, atTimeAndEveryXSeconds: (n3, e) => `At ${n3}, every ${e} seconds`, atTimeAtSecond: (n3, e) => `At ${n3}, at second ${e}`, atPhrase: (n3) => `At ${n3}`, onPhrase: (n3) => `on ${n3}`, inPhrase: (n3) => `in ${n3}`, secondPhrase: (n3) => `second ${n3}`, minutePhrase: (n3) => `minute ${n3}`, minutePastEveryHourPhrase: (n3) => `${n3} past every hour`, hourPhrase: (n3) => `of hour ${n3}`, everyPastPhrase: (n3, e) => `${n3} past ${e}`, pastHourPhrase: (n3) => `hour ${n3}`, yearPhrase: (n3) => `year ${n3}`, dayPhrase: (n3) => `day ${n3}`, lastDayOfMonth: "the last day of the month", lastWeekdayOfMonth: "the last weekday of the month", weekdayNearestDay: (n3) => `the weekday nearest day ${n3}`, lastDayOfWeekOfMonth: (n3) => `the last ${n3} of the month`, nthDayOfWeekOfMonth: (n3, e) => `the ${n3}${["st", "nd", "rd"][n3 - 1] ?? "th"} ${e} of the month`, ifAlso: (n3) => `(if it is also ${n3})`, ifAlsoOneOf: (n3) => `(if it is also one of: ${n3})`, and: "and", serialAnd: ", and", or: "or", dayNames: ["Sunday", "Monday", "Tuesday", "Wednesday", "Thursday", "Friday", "Saturday"], monthNames: ["January", "February", "March", "April", "May", "June", "July", "August", "September", "October", "November", "December"] };
var z = (n3) => `${n3}:${(n3 % 10 === 1 || n3 % 10 === 2) && n3 % 100 !== 11 && n3 % 100 !== 12 ? "a" : "e"}`;
var ke = { everyMinute: "Varje minut", everySecond: "Varje sekund", everyXMinutes: (n3) => `var ${z(n3)} minut`, everyXSeconds: (n3) => `var ${z(n3)} sekund`, everyXHours: (n3) => `var ${z(n3)} timme`, everyXMonths: (n3) => `var ${z(n3)} m\xE5nad`, everyXYears: (n3) => `var ${z(n3)} \xE5r`, timeOfDay: Q.timeOfDay, atTime: (n3) => `Klockan ${n3}`, atTimeAndEveryXSeconds: (n3, e) => `Klockan ${n3}, var ${z(e)} sekund`, atTimeAtSecond: (n3, e) => `Klockan ${n3}, p\xE5 sekund ${e}`, atPhrase: (n3) => `Vid ${n3}`, onPhrase: (n3) => `p\xE5 ${n3}`, inPhrase: (n3) => `i ${n3}`, secondPhrase: (n3) => `sekund ${n3}`, minutePhrase: (n3) => `minut ${n3}`, minutePastEveryHourPhrase: (n3) => `${n3} \xF6ver varje heltimme`, hourPhrase: (n3) => `timme ${n3}`, everyPastPhrase: (n3, e) => `${n3} under ${e}`, pastHourPhrase: (n3) => `timme ${n3}`, yearPhrase: (n3) => `\xE5r ${n3}`, dayPhrase: (n3) => `dag ${n3}`, lastDayOfMonth: "sista dagen i m\xE5naden", lastWeekdayOfMonth: "sista vardagen i m\xE5naden", weekdayNearestDay: (n3) => `vardagen n\xE4rmast dag ${n3}`, lastDayOfWeekOfMonth: (n3) => `sista ${n3} i m\xE5naden`, nthDayOfWeekOfMonth: (n3, e) => `${["f\xF6rsta", "andra", "tredje", "fj\xE4rde", "femte"][n3 - 1]} ${e} i m\xE5naden`, ifAlso: (n3) => `(om det ocks\xE5 \xE4r ${n3})`, ifAlsoOneOf: (n3) => `(om det ocks\xE5 \xE4r en av: ${n3})`, and: "och", serialAnd: " och", or: "eller", dayNames: ["s\xF6ndag", "m\xE5ndag", "tisdag", "onsdag", "torsdag", "fredag", "l\xF6rdag"], monthNames: ["januari", "februari", "mars", "april", "maj", "juni", "juli", "augusti", "september", "oktober", "november", "december"] };
function A(n3, e = 0, t = 0) {
  let r = [];
  for (let s = t; s < n3.length; s++) n3[s] && r.push(s + e);
  return r;
}
function H(n3, e, t, r, s = true) {
  if (n3.length < 3) return 0;
  let i = n3[1] - n3[0];
  if (i < 2) return 0;
  let a = e;
  for (; a < t; ) a += i;
  for (let u of n3) {
    if (u !== a) return 0;
    a += i;
  }
  return s ? a === r + 1 ? i : 0 : a > r ? i : 0;
}
function B(n3, e) {
  return n3.length < 2 ? n3[0] ?? "" : n3.length === 2 ? `${n3[0]} ${e.and} ${n3[1]}` : `${n3.slice(0, -1).join(", ")}${e.serialAnd} ${n3[n3.length - 1]}`;
}
function R(n3, e) {
  let t = [], r = 0;
  for (; r < n3.length; ) {
    let s = r;
    for (; s + 1 < n3.length && n3[s + 1] === n3[s] + 1; ) s++;
    if (s > r + 1) t.push(`${n3[r]}-${n3[s]}`);
    else for (let i = r; i <= s; i++) t.push(String(n3[i]));
    r = s + 1;
  }
  return B(t, e);
}
function Re(n3, e) {
  let t = A(n3.second), r = A(n3.minute), s = A(n3.hour), i = t.length === 60, a = r.length === 60, u = s.length === 24, o = t.length === 1 && t[0] === 0, h = H(t, 0, 0, 59), l = H(r, 0, 0, 59), f = H(s, 0, 0, 23);
  if (i && a && u) return e.everySecond;
  if (o && a && u) return e.everyMinute;
  if (o && l && u) return e.atPhrase(e.everyXMinutes(l));
  if (!i && s.length === 1 && r.length === 1) {
    let c = e.timeOfDay(s[0], r[0]);
    return o ? e.atTime(c) : h ? e.atTimeAndEveryXSeconds(c, h) : t.length === 1 ? e.atTime(e.timeOfDay(s[0], r[0], t[0])) : e.atTimeAtSecond(c, R(t, e));
  }
  if ((o || i) && a && !u) {
    let c = i ? e.everySecond : e.everyMinute;
    return f ? `${c}, ${e.everyXHours(f)}` : e.everyPastPhrase(c, e.pastHourPhrase(R(s, e)));
  }
  let d = [];
  if (i ? d.push(e.everySecond) : o || d.push(h ? e.everyXSeconds(h) : e.secondPhrase(R(t, e))), l) d.push(e.everyXMinutes(l));
  else if (!a) {
    let c = e.minutePhrase(R(r, e));
    d.push(u ? e.minutePastEveryHourPhrase(c) : c);
  }
  return u || d.push(f ? e.everyXHours(f) : e.hourPhrase(R(s, e))), d.length === 0 ? e.everyMinute : d.length > 1 && d[0] === e.everySecond ? d.join(", ") : e.atPhrase(d.join(", "));
}
function ae(n3, e) {
  let t = [], r = A(n3.day, 1);
  r.length && t.push(e.dayPhrase(R(r, e))), n3.lastDayOfMonth && t.push(e.lastDayOfMonth);
  let s = A(n3.nearestWeekdays, 1);
  return s.length && t.push(e.weekdayNearestDay(R(s, e))), n3.lastWeekday && t.push(e.lastWeekdayOfMonth), B(t, e);
}
function Ae(n3, e) {
  let t = [], r = n3.dayOfWeek.slice(0, 7), s = (u) => B(e.dayNames.filter((o, h) => u(r[h])), e), i = s((u) => u !== D && (u & $) !== 0);
  i && t.push(e.lastDayOfWeekOfMonth(i)), X.forEach((u, o) => {
    let h = s((l) => l !== D && (l & u) !== 0);
    h && t.push(e.nthDayOfWeekOfMonth(o + 1, h));
  });
  let a = s((u) => u === D);
  return a && t.push(a), t;
}
function xe(n3, e, t) {
  let r = n3.day.every((f) => f !== 0), s = n3.dayOfWeek.slice(0, 7).every((f) => f === D);
  if (n3.starDOW) return r ? "" : t.onPhrase(ae(n3, t));
  let i = Ae(n3, t), a = B(i, t);
  if (n3.starDOM) return s ? "" : t.onPhrase(a);
  let u = e || n3.useAndLogic;
  if (r || s) return !u || r && s ? "" : t.onPhrase(r ? a : ae(n3, t));
  let o = t.onPhrase(ae(n3, t)), h = i.length > 1 || n3.dayOfWeek.slice(0, 7).filter(Boolean).length > 1;
  return u ? `${o} ${h ? t.ifAlsoOneOf(a) : t.ifAlso(a)}` : n3.day.filter(Boolean).length + n3.nearestWeekdays.filter(Boolean).length + Number(n3.lastDayOfMonth) + Number(n3.lastWeekday) > 1 || h ? `${o}, ${t.and} ${t.onPhrase(a)}` : `${o} ${t.or} ${a}`;
}
function Ne(n3, e) {
  let t = A(n3.month, 1);
  if (t.length === 12) return "";
  let r = H(t, 1, 1, 12);
  return r ? e.inPhrase(e.everyXMonths(r)) : e.inPhrase(B(t.map((s) => e.monthNames[s - 1]), e));
}
function Ee(n3, e) {
  if (n3.starYear) return "";
  let t = A(n3.year, 0, 1);
  if (t.length === 9999) return "";
  let r = H(t, 0, 1, 9999, false);
  return r ? e.inPhrase(e.everyXYears(r)) : e.inPhrase(e.yearPhrase(R(t, e)));
}
function ge(n3, e, t = Q) {
  let r = [Re(n3, t), xe(n3, e, t), Ne(n3, t), Ee(n3, t)].filter((s) => s).join(", ");
  return r ? r.charAt(0).toUpperCase() + r.slice(1) + "." : "";
}
var x = 1440 * 60 * 1e3;
var N = 3600 * 1e3;
var pe = 30 * 1e3;
var ee = [];
var Te = class {
  name;
  options;
  _states;
  fn;
  _startAtRoundingMs = 0;
  _stopAtRoundingMs = 0;
  _manualRun;
  _passedRun;
  _lastIntervalRun;
  _lastIntervalRunFromDate;
  getTz() {
    return this.options.timezone ?? this.options.utcOffset;
  }
  get _startAt() {
    return this.options.startAt;
  }
  get _stopAt() {
    return this.options.stopAt;
  }
  _nextTarget(e, t, r = false) {
    let s = this._next(e, t, void 0, r), i = this._manualRun;
    if (s && !e && this._startAt && this.options.interval && i && i.getTime() <= t.getTime()) {
      let a = this._next(i, t);
      (!a || s.getTime() < a.getTime()) && (s = a && this._next(s, t));
    }
    return s ? s.getDate(false) : null;
  }
  _previousTarget(e, t) {
    let r = this._previous(new Date(this._toMs(e ?? t)), { startAt: this._startAt, stopAt: this._stopAt });
    return r ? r.getDate(false) : null;
  }
  _patternDate(e) {
    return oe(new m(new Date(e), this.getTz()), -(this.options.dayOffset ?? 0));
  }
  _onceRun() {
    let e = this._states.once, t = this.options.dayOffset ?? 0;
    if (!e || !t) return e;
    let r = oe(e, t), s = r.tz;
    if (typeof s == "number") return new m(r.getDate(), s);
    let i = Y(O(r.year, r.month + 1, r.day, r.hour, r.minute, r.second, s)), a = i.kind === "single" ? i.date : i.kind === "ambiguous" ? i.earlier : new Date(j(i.before.getTime(), i.after.getTime(), s));
    return new m(new Date(a.getTime() + r.ms), s);
  }
  _isBeforeStartAt(e, t) {
    return !!t && e < t.getTime() - this._startAtRoundingMs;
  }
  _isAtOrAfterStopAt(e, t) {
    return !!t && e >= t.getTime() - this._stopAtRoundingMs;
  }
  static validate(e, t) {
    try {
      if (t !== void 0 && typeof t != "object" && !I(t)) throw new Error("Cron: Invalid argument passed for optionsIn. Should be one of function, or object (options).");
      let r = se(t);
      return De(e) ? new m(e, r.timezone ?? r.utcOffset) : new W(e, r.timezone, r), r.timezone && new m(/* @__PURE__ */ new Date(), r.timezone), { valid: true };
    } catch (r) {
      let { message: s, field: i, value: a } = r ?? {}, u = typeof s == "string" ? s : String(r);
      return i === void 0 ? { valid: false, message: u } : { valid: false, message: u, field: i, value: a };
    }
  }
  constructor(e, t, r) {
    let s, i;
    if (I(t)) i = t;
    else if (typeof t == "object") s = t;
    else if (t !== void 0) throw new Error("Cron: Invalid argument passed for optionsIn. Should be one of function, or object (options).");
    if (I(r)) i = r;
    else if (typeof r == "object") s = r;
    else if (r !== void 0) throw new Error("Cron: Invalid argument passed for funcIn. Should be one of function, or object (options).");
    this.name = s?.name;
    let a = s?.startAt, u = s?.stopAt;
    this.options = se(s), a && this._startAt && (this._startAtRoundingMs = this._startAt.getTime() - this._toMs(a)), u && this._stopAt && (this._stopAtRoundingMs = this._stopAt.getTime() - this._toMs(u));
    let o = De(e);
    if (this._states = { kill: false, running: 0, previousRun: void 0, startedRuns: 0, previousRunNumber: 0, currentRun: void 0, once: void 0, currentTimeout: void 0, maxRuns: s ? this.options.maxRuns : void 0, paused: this.options.paused, pattern: o ? new W("* * * * *", void 0, { mode: "auto" }) : new W(e, this.options.timezone, this.options) }, o && (this._states.once = new m(e, this.getTz())), this.name) {
      if (ee.find((l) => l.name === this.name)) throw new Error("Cron: Tried to initialize new named job '" + this.name + "', but name already taken.");
      ee.push(this);
    }
    if (i !== void 0) {
      this.fn = i;
      try {
        this.schedule();
      } catch (h) {
        throw this.stop(), h;
      }
    }
    return this;
  }
  nextRun(e) {
    return this._nextTarget(e, /* @__PURE__ */ new Date(), !!e);
  }
  nextRuns(e, t) {
    return this._states.maxRuns !== void 0 && e > this._states.maxRuns && (e = this._states.maxRuns), this._enumerateRuns(e, t || void 0, "next", !!t);
  }
  previousRuns(e, t) {
    return this._startAt && this.options.interval && !this._states.once ? this._previousIntervalRuns(e, this._toMs(t || /* @__PURE__ */ new Date()), this._startAt) : this._enumerateRuns(e, t || void 0, "previous");
  }
  enumerate(e) {
    return new ue(this, e);
  }
  _enumerateRuns(e, t, r, s = false) {
    let i = [], a = /* @__PURE__ */ new Date(), u = t;
    for (; e-- > 0; ) {
      let o = r === "next" ? this._nextTarget(u, a, s) : this._previousTarget(u, a);
      if (!o) break;
      i.push(o), u = o, s = false;
    }
    return i;
  }
  match(e) {
    let t = new m(e, this.getTz());
    if (t.ms = 0, this._states.once) {
      let r = new m(this._states.once);
      return r.ms = 0, t.getTime() === r.getTime();
    }
    return t.match(this._states.pattern, this.options);
  }
  getPattern() {
    return this._states.once ? void 0 : this._states.pattern.pattern;
  }
  describe(e = Q) {
    if (!this._states.once) return ge(this._states.pattern, !!this.options.domAndDow, e);
  }
  getOnce() {
    return this._states.once ? this._states.once.getDate() : null;
  }
  isRunning() {
    if (this._states.paused || this._states.kill || this.fn === void 0) return false;
    if (this._states.currentTimeout !== void 0) return true;
    let e = this._states.once ? this._states.currentRun : void 0;
    return this._nextTarget(e, /* @__PURE__ */ new Date()) !== null;
  }
  isStopped() {
    return this._states.kill;
  }
  isBusy() {
    return this._states.running > 0;
  }
  currentRun() {
    return this._states.currentRun ? this._states.currentRun.getDate() : null;
  }
  previousRun() {
    return this._states.previousRun ? this._states.previousRun.getDate() : null;
  }
  msToNext(e) {
    let t = /* @__PURE__ */ new Date(), r = this._nextTarget(e, t, !!e);
    return r ? r.getTime() - this._toMs(e ?? t) : null;
  }
  _clearTimeout() {
    this._states.currentTimeout !== void 0 && (clearTimeout(this._states.currentTimeout), this._states.currentTimeout = void 0);
  }
  stop() {
    this._states.kill = true, this._clearTimeout();
    let e = ee.indexOf(this);
    e >= 0 && ee.splice(e, 1);
  }
  pause() {
    return this._states.paused = true, !this._states.kill;
  }
  resume() {
    return this._states.paused = false, !this._states.kill;
  }
  schedule(e) {
    return this._schedule(e);
  }
  _schedule(e, t) {
    if (e && this.fn) throw new Error("Cron: It is not allowed to schedule two functions using the same Croner instance.");
    e && (this.fn = e), this._clearTimeout();
    let r = t ?? /* @__PURE__ */ new Date(), s = this._nextTarget(void 0, r);
    if (s === null || isNaN(s.getTime())) return this.fn !== void 0 && this.stop(), this;
    let i = s.getTime() - r.getTime();
    i > pe && (i = pe);
    let a = this._states.running > 0 && this.options.protect, u = this._states.paused || a;
    return (i < 0 || i === 0 && u) && (i = u ? 1e3 : 0), this._states.currentTimeout = setTimeout(() => this._checkTrigger(s), i), this._states.currentTimeout && this.options.unref && ye(this._states.currentTimeout), this;
  }
  async _trigger(e) {
    this._states.running++;
    let t = ++this._states.startedRuns;
    this._states.currentRun = new m(e, this.getTz());
    let r = this.options.catch;
    try {
      this.fn !== void 0 && await this.fn(this, this.options.context);
    } catch (s) {
      if (!r) throw s;
      if (I(this.options.catch)) try {
        Promise.resolve(this.options.catch(s, this)).catch(() => {
        });
      } catch {
      }
    } finally {
      t > this._states.previousRunNumber && (this._states.previousRunNumber = t, this._states.previousRun = new m(e, this.getTz())), this._states.running--;
    }
  }
  async trigger() {
    let e = /* @__PURE__ */ new Date();
    this._manualRun = new m(e, this.getTz());
    let t = this._trigger(e);
    this.options.interval && this._states.currentTimeout !== void 0 && this._schedule(), await t;
  }
  runsLeft() {
    return this._states.maxRuns;
  }
  _checkTrigger(e) {
    if (this._states.currentTimeout = void 0, this._states.kill) return;
    let t = /* @__PURE__ */ new Date(), r = t.getTime() >= e.getTime(), s = r && !this._states.paused, i = this._states.running > 0 && this.options.protect;
    if (s && !i) this._states.maxRuns !== void 0 && this._states.maxRuns--, this._manualRun = void 0, this._trigger(t);
    else if (r) {
      let a = this._states.currentRun;
      if (this.options.interval && !this._startAt && !this._states.once && a && e.getTime() > a.getTime()) {
        let u = this._passedRun?.last === a ? this._passedRun.reset : void 0;
        this._passedRun = { last: a, skipped: new m(e, this.getTz()), reset: u };
      }
      s && i && I(this.options.protect) && setTimeout(() => this.options.protect(this), 0);
    }
    this._schedule(void 0, s ? void 0 : t);
  }
  _next(e, t, r, s = false) {
    if (this._states.kill || this._states.maxRuns !== void 0 && this._states.maxRuns <= 0) return null;
    let i = r ? r.startAt : this._startAt, a = r ? r.stopAt : this._stopAt, u = !!e, o = !!(e || this._states.currentRun);
    if (!e && i && this.options.interval && !this._states.once) e = this._calculatePreviousRun(i, t), o = !!e;
    else if (s && e && i && this.options.interval && !this._states.once) {
      let d = this._toMs(e);
      if (d >= i.getTime()) {
        let c = this._calculatePreviousRun(i, new Date(d), true);
        c ? (e = c, o = true) : o = false;
      }
    } else if (!e && this.options.interval && this._states.currentRun && !this._states.once) {
      let d = (t ?? /* @__PURE__ */ new Date()).getTime(), c = this._states.currentRun, p = this._passedRun?.last === c ? this._passedRun : void 0, v = p?.skipped, T = p?.reset;
      T && T.getTime() > d && (T = void 0);
      let P = p?.run && p.run.getTime() <= d ? p.run : c;
      T && T.getTime() > P.getTime() && (P = T), v && v.getTime() <= d && v.getTime() > P.getTime() && (P = v), e = this._lastPassedIntervalRun(P, d), e === null && (e = T = new m(new Date(d), this.getTz())), this._passedRun = e || v ? { last: c, skipped: v, reset: T, run: e } : void 0, o = !!e;
    }
    let h = this._toMs(e ?? t ?? /* @__PURE__ */ new Date());
    i && !this._states.once && h < i.getTime() && (h = i.getTime() - 1e3, o = false);
    let l = this._onceRun(), f = l ?? this._findOccurrence(h, 1, o);
    if (l) {
      let d = l.getTime();
      if (this._isBeforeStartAt(d, i) || this._isAtOrAfterStopAt(d, a) || this._states.currentRun && d <= this._states.currentRun.getTime() || (u ? h >= d : h - this._toMs(l) > 1e3 && !this.options.allowPast)) return null;
    }
    return f === null || this._states.maxRuns !== void 0 && this._states.maxRuns <= 0 || this._states.kill || a && f.getTime() >= a.getTime() ? null : f;
  }
  _lastPassedIntervalRun(e, t) {
    let r = e.getTime(), s = this.options.interval * 1e3, i = 32, a = e.year >= 1 && t - r >= i * s ? this._findOccurrence(t - i * s, 1) : null, u = false;
    if (a && a.getTime() <= t) for (let o = 0; o < i; o++) {
      let h = t - o * s, l = this._findOccurrence(h - s, 1);
      if (!l || l.year > 9999) continue;
      let f = l.getTime();
      if (!(f > h || f - s < r) && this._findOccurrence(f - s, 1)?.getTime() === f) {
        e = l, u = true;
        break;
      }
    }
    if (!u && t - r > We) {
      if (t - r < s) return e;
      let o = this._findOccurrence(r, 1, true);
      if (!o || o.getTime() > t) return e;
    } else {
      let o = this._intervalRunsBefore(e, t + 1, 1, true, Se);
      if (o) return o[0];
    }
    return null;
  }
  _previous(e, t) {
    let r = this._toMs(e ?? /* @__PURE__ */ new Date()), s = this._onceRun();
    if (s) {
      let a = s.getTime();
      return !this._isBeforeStartAt(a, t.startAt) && !this._isAtOrAfterStopAt(a, t.stopAt) && a < r ? s : null;
    }
    let i = this._findOccurrence(r, -1, false, t.stopAt);
    return i === null || t.startAt && i.getTime() < t.startAt.getTime() ? null : i;
  }
  _toMs(e) {
    if (e instanceof Date) return e.getTime();
    let t = new m(e, this.getTz());
    return t.getTime() + (typeof t.tz == "string" ? t.ms : 0);
  }
  _findOccurrence(e, t, r = false, s) {
    let i = this.options.interval ?? 0, a = i > 1 && (t === -1 || r);
    if (i && t === -1 && (e = Math.floor(e / 1e3) * 1e3), a && (e += (i - 1) * 1e3 * t), s && (e = Math.min(e, s.getTime())), a) {
      let d = new Date(e);
      if (isNaN(d.getTime())) return null;
      let c = new m(d, this.getTz()).year;
      if (!(c >= 1 && c <= 9999)) return null;
      r = false;
    }
    let u = this._walk(this._patternDate(e), e, t, r), o = this.getTz();
    if (this._states.pattern.isFixedTime && t === 1 || typeof o == "number" || de(e, o) !== (t === 1 ? "earlier" : "later")) return u;
    let h = Math.floor(e / 1e3) * 1e3, l = t === 1 ? j(h, h + x, o) : j(h - x, h, o) - 1e3;
    if (u && (l - u.getTime()) * t > 0) return u;
    let f = this._walk(this._patternDate(l), l - t, t, false, true);
    return !u || !f ? u ?? f : (u.getTime() - f.getTime()) * t > 0 ? f : u;
  }
  _walk(e, t, r, s, i = false) {
    let a = this._states.pattern, u = (l, f) => r === 1 ? l.increment(a, this.options, f) : l.decrement(a, this.options, f), o = new m(e, this.getTz());
    (!i || !o.match(a, this.options)) && (o = u(o, s));
    let h = Math.max(1, e.year);
    for (; o; ) {
      if (r === 1 && a.starYear && o.year - h > 400) return null;
      let l = this._runAt(o, t, r);
      if (l) return new m(l, this.getTz());
      o = u(o, false);
    }
    return null;
  }
  _runAt(e, t, r) {
    let s = (c) => (c.getTime() - t) * r > 0, i = oe(e, this.options.dayOffset ?? 0), a = i.tz;
    if (typeof a == "number") {
      let c = i.getDate();
      return s(c) ? c : null;
    }
    let u = O(i.year, i.month + 1, i.day, i.hour, i.minute, i.second, a), o = Y(u), h = this._states.pattern.isFixedTime;
    if (o.kind === "single") return s(o.date) ? o.date : null;
    if (o.kind === "ambiguous") {
      let { earlier: c, later: p } = o;
      return (h ? [c] : r === 1 ? [c, p] : [p, c]).find(s) ?? null;
    }
    if (!h) return null;
    let l = new Date(j(o.before.getTime(), o.after.getTime(), a)), f = _(l, a);
    return f.y === u.y && f.m === u.m && f.d === u.d && s(l) ? l : null;
  }
  _calculatePreviousRun(e, t, r = false) {
    let s = new m(t, this.getTz()).getTime();
    if (e.getTime() > s) return;
    let i = null, a = r ? [this._lastIntervalRunFromDate, this._lastIntervalRun] : [this._lastIntervalRun];
    for (let o of a) o && o.startAtMs === e.getTime() && o.run.getTime() <= s && (!i || o.run.getTime() > i.getTime()) && (i = o.run);
    if (!i && (i = this._findOccurrence(e.getTime() - 1e3, 1), i === null || i.getTime() > s)) return;
    i = this._intervalRunsBefore(i, s + 1, 1)[0];
    let u = { startAtMs: e.getTime(), run: i };
    return r ? this._lastIntervalRunFromDate = u : this._lastIntervalRun = u, i;
  }
  _previousIntervalRuns(e, t, r) {
    if (!(e > 0)) return [];
    let s = r.getTime(), i = Math.min(t, this._stopAt?.getTime() ?? 1 / 0), a = (h) => this._intervalRunsBefore(h, i, e), u = this._lastIntervalRunFromDate, o = u && u.startAtMs === s ? a(u.run) : [];
    return o.length < e && (o = a(this._findOccurrence(s - 1e3, 1))), o.length && (this._lastIntervalRunFromDate = { startAtMs: s, run: o[0] }), o.reverse().map((h) => h.getDate(false));
  }
  _intervalRunsBefore(e, t, r, s = true, i = 1 / 0) {
    let a = [], u = this.options.interval * 1e3, o = (s ? this._repeatDays() ?? 0 : 0) * x, h = this.getTz(), l = o ? /* @__PURE__ */ new Map() : void 0, f = s ? this._repeatTime() : void 0, d = /* @__PURE__ */ new Map(), c = NaN, p = -1 / 0, v = false, T = 0, P = 0, g = e;
    for (; g && g.getTime() < t; ) {
      if (++P > i) return null;
      let C = g.getTime();
      if (a.push(g), a.length > r && a.shift(), l && !g.ms && C >= p) {
        let E = b(g.year, g.month, g.day, g.hour, g.minute, g.second), F = (E - C) / 1e3 * 1e9 + (E % o + o) % o, k = l.get(F);
        if (!k) l.size < be ? l.set(F, { ms: C, index: T }) : l = void 0;
        else {
          let S = C - k.ms, M = t - (Math.ceil(r / (T - k.index)) + 1) * S, w = Ce(k.ms - te, M + te, h);
          w !== void 0 && (M = Math.min(M, w - te));
          let U = Math.floor((M - C) / S);
          if (l.clear(), U > 0) {
            g = new m(new Date(C + U * S), h), a.length = 0, v = true;
            continue;
          }
          w === void 0 ? l = void 0 : p = w + te;
        }
      }
      if (f && !g.ms) {
        let E = b(g.year, g.month, g.day, g.hour, g.minute, g.second), F = E - C, k = Math.floor(E / f.segmentMs);
        k !== c && (d.clear(), c = k);
        let S = F / 1e3 * 1e9 + (E % f.periodMs + f.periodMs) % f.periodMs, M = d.get(S);
        if (!M) d.size < be && d.set(S, { ms: C, index: T });
        else {
          let w = C - M.ms, U = T - M.index, V = Math.min(t - (Math.ceil(r / U) + 1) * w, (k + 1) * f.segmentMs - F - 1e3 - Math.ceil((r - 1) / U) * w), he = Ce(M.ms - N, V + w + N, h);
          he !== void 0 && (V = Math.min(V, he - 2 * N - w));
          let le = Math.floor((V - C) / w);
          if (d.clear(), le > 0) {
            g = new m(new Date(C + le * w), h), a.length = 0, v = true;
            continue;
          }
        }
      }
      if ((g.ms ? this._toMs(g) : C) + u >= t) break;
      g = this._findOccurrence(C, 1, true), T++;
    }
    return v && a.length < r ? this._intervalRunsBefore(e, t, r, false, i - P) : a;
  }
  _repeatTime() {
    let e = this._states.pattern, t = (s) => s.every((i) => i === 1), r = t(e.hour);
    if (t(e.minute)) return { periodMs: 6e4, segmentMs: r ? x : N };
    if (r) return { periodMs: N, segmentMs: x };
  }
  _repeatDays() {
    let e = this._states.pattern, t = (s) => s.every((i) => i === 1);
    if (!e.starYear || e.lastDayOfMonth || e.lastWeekday || e.nearestWeekdays.some((s) => s) || !t(e.day) || !t(e.month)) return;
    let r = e.dayOfWeek.slice(0, 7);
    if (e.starDOW || r.every((s) => s === D)) return 1;
    if (r.every((s) => s === 0 || s === D)) return 7;
  }
};
var be = 1e5;
var Se = 3e3;
var We = 31 * x;
var te = 2 * x;
function Ce(n3, e, t) {
  if (typeof t == "number" || !(e > n3)) return;
  let r = (i) => L(new Date(i), t), s = r(n3);
  for (let i = n3 + N; ; i += N) {
    let a = Math.min(i, e);
    if (r(a) !== s) return a;
    if (a === e) return;
  }
}
function De(n3) {
  return n3 instanceof Date || typeof n3 == "string" && n3.indexOf(":") > 0;
}
function oe(n3, e) {
  let t = new m(n3, n3.tz);
  if (e === 0) return t;
  let r = new Date(b(n3.year, n3.month, n3.day + e));
  return t.year = r.getUTCFullYear(), t.month = r.getUTCMonth(), t.day = r.getUTCDate(), t;
}
var ue = class {
  cron;
  cursor;
  cursorIsStartDate;
  now;
  done;
  initialMaxRuns;
  remainingRuns;
  constructor(e, t) {
    this.cron = e, this.initialMaxRuns = e.runsLeft() ?? 1 / 0, this.reset(t);
  }
  next() {
    if (this.done || this.remainingRuns <= 0) return this.done = true, { value: void 0, done: true };
    let e = this.cron._nextTarget(this.cursor, this.now, this.cursorIsStartDate);
    return e === null ? (this.done = true, { value: void 0, done: true }) : (this.cursor = new Date(e.getTime()), this.cursorIsStartDate = false, this.remainingRuns--, { value: e, done: false });
  }
  peek() {
    return this.done || this.remainingRuns <= 0 ? null : this.cron._nextTarget(this.cursor, this.now, this.cursorIsStartDate);
  }
  reset(e) {
    this.cursor = e instanceof Date ? new Date(e.getTime()) : e ?? void 0, this.cursorIsStartDate = !!e, this.now = /* @__PURE__ */ new Date(), this.done = false, this.remainingRuns = this.initialMaxRuns;
  }
  [Symbol.iterator]() {
    return this;
  }
};

// src/model/cron.ts
var NEVER = "never";
var TEXT_CHARS_MAX2 = 256;
var CACHED_MAX = 4096;
var toDate = (atMs) => new Date(atMs);
var calendars = /* @__PURE__ */ new Map();
function findCalendar(pattern, timezone) {
  const key = `${timezone} ${pattern}`;
  if (calendars.has(key)) return calendars.get(key);
  if (calendars.size >= CACHED_MAX) calendars.clear();
  const calendar = parseCalendar(pattern, timezone);
  calendars.set(key, calendar);
  return calendar;
}
function splitFields(pattern) {
  const fields = pattern.startsWith("@") ? [] : pattern.split(/\s+/);
  const [hour = "", day = "", month = "", weekday = ""] = fields.slice(-4);
  return { hasSeconds: fields.length === 6, hour, day, month, weekday };
}
var beginsWithStar = (field) => /^[*?]/.test(field);
function parseCalendar(pattern, timezone) {
  const { day, weekday } = splitFields(pattern);
  try {
    const calendar = new Te(pattern, {
      // A fixed offset saves loading the time zone database.
      ...timezone === "UTC" ? { utcOffset: 0 } : { timezone },
      mode: "5-or-6-parts",
      sloppyRanges: true,
      // Vixie cron joins day and weekday by "or" only if neither begins with a star.
      domAndDow: [day, weekday].some(beginsWithStar),
      // Vixie cron also counts a list of hours as fixed times when the clocks change.
      fixedTimeRule: "no-wildcard"
    });
    return calendar.nextRun(toDate(0)) === null ? void 0 : calendar;
  } catch {
    return void 0;
  }
}
var CRON_PATTERN = {
  wanted: 'minute, hour, day, month and weekday of a time that exists, as in "0 3 * * *", or @hourly, @daily, @weekly, @monthly or never',
  parse(text2) {
    const pattern = text2.toLowerCase().replace(/\s+/g, " ");
    if (pattern === NEVER) return NEVER;
    const isPlain = pattern.length <= TEXT_CHARS_MAX2 && /^[a-z0-9 *,/?#@+-]+$/.test(pattern);
    return isPlain && findCalendar(pattern, "UTC") ? pattern : void 0;
  },
  // AWS and Quartz require a question mark as the day or the weekday.
  findAmbiguity(text2) {
    const { hasSeconds, hour, day, month, weekday } = splitFields(text2);
    if (!hasSeconds) return void 0;
    if (hour === "?" || month === "?")
      return "six fields end with the year at AWS, but begin with the second here: leave out the year, and write weekdays as names";
    return day === "?" && /(^|[,-])\d/.test(weekday) ? "weekday 1 is Sunday in Quartz, but Monday here: write weekdays as names, such as mon-fri" : void 0;
  }
};
var TIME_ZONE = {
  wanted: "the name of a time zone, such as Europe/Berlin or UTC",
  parse: (text2) => /^[a-z][\w+/-]{1,63}$/i.test(text2) && findCalendar("@daily", text2) ? text2 : void 0,
  findCaveat(text2) {
    const remedy = "name the zone by its city, such as Europe/London";
    const [, sign, hours] = /^etc\/gmt([+-])([1-9]\d?)$/i.exec(text2) ?? [];
    if (sign) return `${text2} means UTC${sign === "+" ? "-" : "+"}${hours}: ${remedy}`;
    if (/^[em]st$/i.test(text2)) return `${text2} has no daylight saving time: ${remedy}`;
    if (!/^(?!gmt|uct|[cemw]et)[a-z]{2}t$/i.test(text2)) return void 0;
    const { timeZone } = new Intl.DateTimeFormat("en", { timeZone: text2 }).resolvedOptions();
    return `${text2} means ${timeZone}: ${remedy}`;
  }
};

// src/model/device-values.ts
var DEVICE_NAME_CHARS_MAX = 512;
var ENTRIES_MAX = 64;
var KIND = /^[a-z][\w.-]{0,252}\/[a-z][\w.-]{0,62}$/i;
var UNIT = /^[a-z0-9][\w.:-]{0,127}$/i;
var PATH = /^\/[^\p{Cc},]+$/u;
var isCdiKind = (text2) => KIND.test(text2);
function isCdiName(text2) {
  const at2 = text2.indexOf("=");
  return at2 > 0 && isCdiKind(text2.slice(0, at2)) && UNIT.test(text2.slice(at2 + 1));
}
function parseMapping(text2) {
  const permissions = /:([rwm]{1,3})$/.exec(text2)?.[1];
  const paths = permissions === void 0 ? text2 : text2.slice(0, -permissions.length - 1);
  const [source = "", ...targets] = paths.split(/:(?=\/)/);
  const [target = source] = targets;
  const isValid = (path) => path.length <= DEVICE_NAME_CHARS_MAX && PATH.test(path) && !/:[a-z/]{0,64}$/i.test(path);
  if (targets.length > 1 || !isValid(source) || !isValid(target)) return void 0;
  return { source, target, permissions: permissions ?? "rwm" };
}
var splitList = (text2) => text2.split(",").map((one) => one.trim());
var DEVICE_LIST = {
  wanted: `up to ${ENTRIES_MAX} devices with commas between them, each as /dev/ttyUSB0, /dev/ttyUSB0:/dev/modem:rw or vendor.com/class=name`,
  parse(text2) {
    const entries = splitList(text2);
    if (entries.length > ENTRIES_MAX) return void 0;
    const byTarget = /* @__PURE__ */ new Map();
    for (const entry of entries.filter((one) => !isCdiName(one))) {
      const mapping = parseMapping(entry);
      if (mapping === void 0) return void 0;
      byTarget.set(mapping.target, mapping);
    }
    return { paths: [...byTarget.values()], cdiNames: [...new Set(entries.filter(isCdiName))] };
  }
};
var UNIT_REQUEST = {
  wanted: "a number, all, or names such as device=0,1",
  parse(text2) {
    if (text2.toLowerCase() === "all") return "all";
    if (/^\d{1,3}$/.test(text2)) return Number(text2);
    if (!text2.startsWith("device=")) return void 0;
    const names = [...new Set(splitList(text2.slice("device=".length)))];
    if (names.includes("all")) return "all";
    return names.length <= ENTRIES_MAX && names.every((one) => UNIT.test(one)) ? names : void 0;
  }
};
var CDI_KIND = {
  wanted: "a CDI kind such as nvidia.com/gpu, or */gpu for any vendor",
  parse: (text2) => isCdiKind(text2.replace(/^\*\//, "any/")) ? text2 : void 0
};

// src/model/fixed-vips.ts
var STABLE_VIP_LEVEL = 10;
var SERVICE_VIPS_MAX = 32;
var FIXED_VIPS = {
  wanted: `1 to ${SERVICE_VIPS_MAX} IP addresses without a prefix length, such as 10.0.1.200,fd00:1::200`,
  parse(text2) {
    const items = text2.split(/[\s,]+/).filter((item) => item !== "");
    if (items.length === 0 || items.length > SERVICE_VIPS_MAX || text2.includes("%"))
      return void 0;
    const addresses = items.map(canonicalAddress);
    return addresses.every((one) => one !== void 0) ? [...new Set(addresses)] : void 0;
  }
};

// src/model/floating-addresses.ts
var import_ipaddr2 = __toESM(require_ipaddr(), 1);
var SERVICE_ADDRESSES_MAX = 16;
var SWARM_ADDRESSES_MAX = 256;
var ADDRESS_MODES = ["link", "routed"];
var UNUSABLE = Object.entries({
  "0.0.0.0/8": "not a unicast address",
  "224.0.0.0/3": "not a unicast address",
  "ff00::/8": "not a unicast address",
  "127.0.0.0/8": "a loopback address",
  "::/127": "a loopback or unspecified address",
  "169.254.0.0/16": "a link-local address",
  "fe80::/10": "a link-local address"
}).map(([cidr, reason]) => ({ range: import_ipaddr2.default.parseCIDR(cidr), reason }));
var splitList2 = (text2) => text2.split(/[\s,]+/).filter((item) => item !== "");
function findFault(item) {
  const [literal2 = "", prefix] = item.split("/");
  const address = literal2.includes("%") ? void 0 : canonicalAddress(literal2);
  if (address === void 0) return void 0;
  if (prefix !== void 0) return `write ${address} without a prefix length`;
  const parsed2 = import_ipaddr2.default.parse(address);
  const { reason } = UNUSABLE.find(({ range }) => range[0].kind() === parsed2.kind() && parsed2.match(range)) ?? {};
  return reason && `${address} is ${reason}: choose an unused address that clients can reach`;
}
var FLOATING_ADDRESSES = {
  wanted: `1 to ${SERVICE_ADDRESSES_MAX} IP addresses, such as 192.0.2.10,2001:db8::10`,
  parse(text2) {
    const items = splitList2(text2);
    if (items.length === 0 || items.length > SERVICE_ADDRESSES_MAX) return void 0;
    const addresses = items.map(
      (item) => item.includes("%") || findFault(item) ? void 0 : canonicalAddress(item)
    );
    return addresses.every((one) => one !== void 0) ? [...new Set(addresses)] : void 0;
  },
  explain: (text2) => splitList2(text2).slice(0, SERVICE_ADDRESSES_MAX).map(findFault).find(Boolean)
};
function canSharePort(a, b2) {
  return a !== void 0 && b2 !== void 0 && !a.some((address) => b2.includes(address));
}

// src/base/host-port.ts
function splitHostPort(text2) {
  const [, address = text2, port2] = /^\[([^\]]*)\](?::(.*))?$/.exec(text2) ?? /^([^:]*):([^:]*)$/.exec(text2) ?? [];
  if (port2 === void 0) return { address };
  return /^\d{1,5}$/.test(port2) && Number(port2) <= 65535 ? { address, port: Number(port2) } : void 0;
}
var formatHost = (address) => address.includes(":") ? `[${address}]` : address;
var formatHostPort = ({ address, port: port2 }) => `${formatHost(address)}:${port2}`;

// src/model/https/acme-values.ts
var DIRECTORIES = /* @__PURE__ */ new Map([
  ["letsencrypt", "https://acme-v02.api.letsencrypt.org/directory"],
  ["letsencrypt-staging", "https://acme-staging-v02.api.letsencrypt.org/directory"],
  ["none", "none"]
]);
var DIRECTORY_CHARS_MAX = 256;
function parseHttpsUrl(text2) {
  if (!/^https:\/\/[\x21-\x7e]+$/i.test(text2) || !URL.canParse(text2)) return void 0;
  const { href, username, password } = new URL(text2);
  return username === "" && password === "" ? href : void 0;
}
var ACME_DIRECTORY = {
  wanted: "letsencrypt, letsencrypt-staging, none, or the https:// URL of an ACME directory",
  parse: (text2) => DIRECTORIES.get(text2.toLowerCase()) ?? (text2.length <= DIRECTORY_CHARS_MAX ? parseHttpsUrl(text2) : void 0)
};
var ROOT_CERTIFICATES = {
  wanted: "certificates in PEM format",
  parse: (text2) => text2.includes("-----BEGIN CERTIFICATE-----") && text2.includes("-----END CERTIFICATE-----") && !text2.includes("PRIVATE KEY") ? text2 : void 0,
  explain: () => 'give the text of a PEM file with certificates and no key, as in "$(cat root.pem)"'
};
var EMAIL_ADDRESS = {
  wanted: "one email address, such as ops@example.org",
  parse: (text2) => /^(?:mailto:)?([\w.+'=-]{1,64}@[a-z\d.-]{1,253})$/i.exec(text2)?.[1]
};
var BINDING_SECRET = {
  wanted: "the name of a secret",
  parse: (text2) => /^[a-z\d][\w.-]{0,63}$/i.test(text2) ? text2 : void 0,
  // The value may be the key itself, so the refusal does not quote it.
  explain: () => "give the name of a secret that contains KEY_ID:HMAC_KEY"
};
var DNS_SERVER = {
  wanted: "an IP address with an optional port, such as 192.0.2.53",
  parse(text2) {
    const { address: given = "", port: port2 = 53 } = splitHostPort(text2) ?? {};
    const address = canonicalAddress(given);
    if (address === void 0 || address.includes("%") || port2 === 0) return void 0;
    return formatHostPort({ address, port: port2 });
  }
};

// src/base/address-ranges.ts
var import_ipaddr3 = __toESM(require_ipaddr(), 1);
var RANGES_MAX = 256;
var BIND_WANTED = `1 to ${RANGES_MAX} addresses, CIDRs and interface names, such as 10.0.0.0/8,::1,eth1`;
var RANGES_WANTED = `1 to ${RANGES_MAX} addresses and CIDRs, such as 10.0.0.0/8,2001:db8::/32`;
function parseBindTo(text2) {
  const ranges = [];
  const interfaces = /* @__PURE__ */ new Set();
  const items = text2.split(",").map((item) => item.trim());
  if (items.length > RANGES_MAX) return void 0;
  for (const item of items) {
    const range = parseRange(ALL_OF_FAMILY.get(item) ?? item);
    if (range !== void 0) ranges.push(range);
    else if (/^[\w.-]{1,15}$/.test(item) && !/^[\d.]+$/.test(item)) interfaces.add(item);
    else return void 0;
  }
  return { ranges, interfaces };
}
var ALL_OF_FAMILY = /* @__PURE__ */ new Map([
  ["0.0.0.0", "0.0.0.0/0"],
  ["::", "::/0"]
]);
function parseRanges(text2) {
  const parts = text2.split(",").map((part) => part.trim());
  if (parts.length > RANGES_MAX) return void 0;
  const ranges = parts.map(parseRange);
  return ranges.every((range) => range !== void 0) ? ranges : void 0;
}
function parseRange(text2) {
  const [literal2 = "", length, ...rest2] = text2.split("/");
  if (rest2.length > 0 || length !== void 0 && !/^\d{1,3}$/.test(length)) return void 0;
  const isV4 = import_ipaddr3.default.IPv4.isValidFourPartDecimal(literal2);
  if (!isV4 && (literal2.includes("%") || !literal2.includes(":") || !import_ipaddr3.default.IPv6.isValid(literal2)))
    return void 0;
  const address = isV4 ? import_ipaddr3.default.IPv4.parse(literal2).toIPv4MappedAddress() : import_ipaddr3.default.IPv6.parse(literal2);
  const bits = Number(length ?? (isV4 ? 32 : 128)) + (isV4 ? 96 : 0);
  if (bits > 128) return void 0;
  const view = new DataView(Uint8Array.from(address.toByteArray()).buffer);
  const at2 = [0, 1, 2, 3];
  return {
    words: at2.map((i) => view.getInt32(i * 4)),
    masks: at2.map((i) => maskOf(bits - i * 32)),
    isV4: isV4 || address.isIPv4MappedAddress() && bits >= 96
  };
}
function maskOf(bits) {
  if (bits <= 0) return 0;
  return bits >= 32 ? -1 : -1 << 32 - bits;
}

// src/base/byte-size.ts
function parseByteSize(text2, round = Math.round) {
  const parts = /^(?<count>\d+(\.\d+)?)\s*(?<unit>[kmgtp]?)i?b?$/i.exec(text2.trim())?.groups;
  if (parts === void 0) return void 0;
  const power = "kmgtp".indexOf((parts["unit"] ?? "").toLowerCase() || " ") + 1;
  return round(Number(parts["count"]) * 1024 ** power);
}

// src/base/duration.ts
var UNITS_NS = {
  ns: 1,
  us: 1e3,
  // The micro sign and the Greek letter.
  \u00B5s: 1e3,
  \u03BCs: 1e3,
  ms: 1e6,
  s: 1e9,
  m: 6e10,
  h: 36e11
};
function parseDurationNs(text2) {
  if (text2 === "0") return 0;
  let totalNs = 0;
  let parsedChars = 0;
  for (const [part, count, unit = ""] of text2.matchAll(
    /(\d+(?:\.\d*)?|\.\d+)([nu\u00b5\u03bcm]?s|m|h)/gy
  )) {
    totalNs += Number(count) * (UNITS_NS[unit] ?? 0);
    parsedChars += part.length;
  }
  return text2 !== "" && parsedChars === text2.length ? Math.round(totalNs) : void 0;
}
function parseDurationMs(text2) {
  const totalNs = parseDurationNs(text2);
  return totalNs === void 0 ? void 0 : totalNs / 1e6;
}

// src/base/list-some.ts
var listChoices = (words) => `${words.slice(0, -1).join(", ")} or ${words.at(-1)}`;
function listSome(words, max) {
  const more = words.length > max ? ` and ${words.length - max} more` : "";
  return words.slice(0, max).join(", ") + more;
}

// src/model/label-values.ts
function oneOfSyntax(...words) {
  return { wanted: listChoices(words), words, parse: (text2) => words.find((one) => one === text2) };
}
function anyCase(syntax) {
  return { ...syntax, parse: (text2) => syntax.parse(text2.toLowerCase()) };
}
function duration2(wanted = "a duration", min = 0, max = Infinity) {
  return { wanted, parse: (text2) => within(parseDurationMs(text2), min, max) };
}
function countSyntax(wanted, min = 0, max = 999999) {
  return {
    wanted,
    parse: (text2) => /^\d{1,6}$/.test(text2) ? within(Number(text2), min, max) : void 0
  };
}
function positive(max, wanted = `a number from 1 to ${max}`) {
  const { parse: parse2 } = countSyntax(wanted, 1, max);
  return { wanted, parse: (text2) => text2.startsWith("0") ? void 0 : parse2(text2) };
}
function orWord(word, value, syntax) {
  return {
    wanted: `${word}, or ${syntax.wanted}`,
    parse: (text2) => text2 === word ? value : syntax.parse(text2)
  };
}
function within(value, min, max) {
  return value !== void 0 && value >= min && value <= max ? value : void 0;
}
var TEXT = { wanted: "any text", parse: (text2) => text2 };
var BOOLEAN = {
  wanted: "true or false",
  parse: (text2) => /^(true|false)$/i.test(text2) ? text2.toLowerCase() === "true" : void 0
};
var BYTE_SIZE = {
  wanted: "a size such as 256m or 1g",
  // A tmpfs of size 0 has no limit.
  parse: (text2) => within(parseByteSize(text2), 1, Number.MAX_SAFE_INTEGER)
};
var ADDRESS_RANGES = { wanted: RANGES_WANTED, parse: parseRanges };
var LISTEN_ADDRESSES = { wanted: BIND_WANTED, parse: parseBindTo };
var FLOW_COUNT = countSyntax("a number of flows from 1 to 999999", 1);
var FLOW_RATE = {
  wanted: "new flows per second as N/s, with N from 1 to 999999",
  parse: (text2) => text2.endsWith("/s") ? FLOW_COUNT.parse(text2.slice(0, -2)) : void 0
};
var PERCENTAGE = {
  wanted: "a percentage",
  parse(text2) {
    const percent = Number(/^(\d{1,3})%?$/.exec(text2)?.[1]);
    return percent <= 100 ? percent / 100 : void 0;
  }
};
var WEIGHT_MAX = 1e3;
var WEIGHTS = {
  wanted: `SLOT=WEIGHT, \u2026, with weights from 1 to ${WEIGHT_MAX}`,
  parse(text2) {
    const weights = /* @__PURE__ */ new Map();
    for (const part of text2.split(",")) {
      const match = /^\s*(\d{1,6})\s*=\s*(\d{1,4})\s*$/.exec(part);
      const weight = Number(match?.[2]);
      if (match === null || weight < 1 || weight > WEIGHT_MAX) return void 0;
      weights.set(Number(match[1]), weight);
    }
    return weights;
  }
};
var PATH_CHARS_MAX = 1024;
var HTTP_PATH = {
  wanted: "a path that starts with /, such as /healthz",
  parse: (text2) => text2.length <= PATH_CHARS_MAX && /^\/[\x21-\x7e]*$/.test(text2) ? text2 : void 0
};
var STATUS_RANGES_MAX = 16;
var HTTP_STATUSES = {
  wanted: "status codes, such as 200,300-399",
  parse(text2) {
    const ranges = [];
    for (const part of text2.split(",")) {
      const match = /^\s*([1-5]\d\d)(?:-([1-5]\d\d))?\s*$/.exec(part);
      const [from, to] = [Number(match?.[1]), Number(match?.[2] ?? match?.[1])];
      if (match === null || from > to || ranges.length === STATUS_RANGES_MAX) return void 0;
      ranges.push([from, to]);
    }
    return ranges;
  }
};
var PORT_NUMBERS = {
  wanted: "port numbers such as 80,3000",
  parse(text2) {
    const ports2 = text2.split(",").map((one) => positive(65535).parse(one) ?? 0);
    return ports2.includes(0) ? void 0 : ports2;
  }
};
var NAMES = {
  wanted: "names such as backup,exporter",
  parse(text2) {
    const names = text2.split(",").map((one) => one.trim());
    return names.every((one) => /^[a-zA-Z0-9][\w.-]*$/.test(one)) ? names : void 0;
  }
};
var IPV4_SUBNETS = {
  wanted: "IPv4 subnets such as 10.0.0.0/24,10.8.0.0/16",
  parse(text2) {
    const subnets = text2.split(",").map((one) => one.trim());
    const isValid = (one) => /^((25[0-5]|2[0-4]\d|1\d\d|[1-9]?\d)(\.(?=\d)|(?=\/))){4}\/(3[0-2]|[12]?\d)$/.test(one);
    return subnets.every(isValid) ? subnets : void 0;
  }
};

// src/model/https/http-values.ts
var SERVICE_HOSTS_MAX = 256;
var HOST_CHARS_MAX = 253;
var DNS_LABEL = /^[a-z0-9](?:[a-z0-9-]{0,61}[a-z0-9])?$/;
var PATH_CHARS_MAX2 = 256;
var CERTIFICATE_SECRETS_MAX = 4;
var splitList3 = (text2) => text2.split(/[\s,]+/).filter((item) => item !== "");
function canonicalHost(text2) {
  const wildcard = text2.startsWith("*.") ? "*." : "";
  const name = toAscii(text2.slice(wildcard.length))?.replace(/\.$/, "");
  if (name === void 0 || wildcard.length + name.length > HOST_CHARS_MAX) return void 0;
  const labels = name.split(".");
  const isAddress = /^\d+$/.test(labels.at(-1) ?? "");
  return !isAddress && labels.every((label) => DNS_LABEL.test(label)) ? wildcard + name : void 0;
}
function toAscii(name) {
  if (name.length > 4 * HOST_CHARS_MAX || /[^\w.\u00a0-\uffff-]/.test(name)) return void 0;
  if (/^[\w.-]*$/.test(name)) return name.toLowerCase();
  return attempt(() => new URL(`http://${name}`).hostname);
}
function findHostFault(item) {
  if (canonicalHost(item) !== void 0) return void 0;
  if (/^https?:/i.test(item)) return "write the name without http:// or https://";
  if (/^[\d.]+$|^\[?[\da-f]*:[\da-f]*:/i.test(item)) return "write a name, not an IP address";
  if (item.includes("/")) return "the path belongs in the label shoal.http.path";
  if (item.includes(":")) return "the task's port belongs in the label shoal.http.port";
  return /^[\w.*-]{1,253}$/.test(item) ? `'${item}' is no host name: write letters, digits and inner hyphens, at most 63 between two dots, as in shop.example.org` : void 0;
}
var HOST_NAMES = {
  wanted: `1 to ${SERVICE_HOSTS_MAX} host names, such as shop.example.org,www.example.org`,
  parse(text2) {
    const items = splitList3(text2);
    if (items.length === 0 || items.length > SERVICE_HOSTS_MAX) return void 0;
    const hosts = items.map(canonicalHost);
    return hosts.every((host) => host !== void 0) ? [...new Set(hosts)] : void 0;
  },
  explain: (text2) => splitList3(text2).slice(0, SERVICE_HOSTS_MAX).map(findHostFault).find(Boolean)
};
var TASK_PORT = positive(65535, "a port number");
var TASK_PROTOCOL = anyCase(oneOfSyntax("http", "h2c"));
function parseByHost(text2, parseValue) {
  const items = splitList3(text2);
  if (items.length === 0 || items.length > SERVICE_HOSTS_MAX) return void 0;
  const byHost = /* @__PURE__ */ new Map();
  for (const item of items) {
    const [name = "", written, ...rest2] = item.split("=");
    const [host, value] = [canonicalHost(name), parseValue(written)];
    if (host === void 0 || value === void 0 || rest2.length > 0 || byHost.has(host))
      return void 0;
    byHost.set(host, value);
  }
  return byHost;
}
var PORTS_BY_HOST = {
  wanted: "NAME=PORT or NAME=PORT/PROTOCOL once for each name, such as admin.example.org=9000,rpc.example.org=50051/h2c",
  parse: (text2) => parseByHost(text2, (value = "") => {
    const [number3 = "", word, ...rest2] = value.split("/");
    const [port2, protocol] = [TASK_PORT.parse(number3), TASK_PROTOCOL.parse(word ?? "")];
    const isValid = rest2.length === 0 && (word === void 0 || protocol !== void 0);
    return isValid && port2 !== void 0 ? { port: port2, protocol } : void 0;
  })
};
var REDIRECTS = {
  wanted: "NAME or NAME=TARGET once for each name, such as www.example.org",
  parse: (text2) => parseByHost(text2, (to) => to === void 0 ? "" : canonicalHost(to))
};
var SECRET_NAME = {
  wanted: "the name of a secret with an htpasswd file",
  parse: (text2) => /^[a-z\d][\w.-]{0,63}$/i.test(text2) ? text2 : void 0
};
var PATH_PREFIX = {
  wanted: "a path such as /api, with letters, digits and -._~@:+= between its slashes",
  parse(text2) {
    if (text2.length > PATH_CHARS_MAX2 || !text2.startsWith("/")) return void 0;
    const segments = text2.split("/").filter((segment) => segment !== "");
    const isValid = (segment) => /^[\w.~@:+=-]+$/.test(segment) && !/^\.\.?$/.test(segment);
    return segments.every(isValid) ? `/${segments.join("/").toLowerCase()}` : void 0;
  }
};
var CERTIFICATE_SOURCE = {
  wanted: `auto, none, or the names of up to ${CERTIFICATE_SECRETS_MAX} secrets with a certificate and its key`,
  parse(text2) {
    const word = text2.toLowerCase();
    if (word === "auto" || word === "none") return word;
    const names = splitList3(text2);
    const isValid = names.every((name) => SECRET_NAME.parse(name) !== void 0);
    return isValid && names.length > 0 && names.length <= CERTIFICATE_SECRETS_MAX ? [...new Set(names)] : void 0;
  }
};
var PROXY_IMAGE = {
  wanted: "an image with Caddy, such as caddy:2.11, or host, or none",
  parse: (text2) => /^[a-z\d][\w.:/@-]{0,511}$/i.test(text2) ? text2 : void 0
};

// src/model/network-route-syntax.ts
var import_ipaddr4 = __toESM(require_ipaddr(), 1);

// src/model/network-routes.ts
var ROUTES_LABEL = "shoal.routes";
var NETWORK_ROUTES_LEVEL = 10;
var ROUTES_PER_NETWORK_MAX = 64;
var GATEWAYS_PER_ROUTE_MAX = 8;
var NO_ROUTES = [];
function readRoutes(network) {
  return network.routes ?? NO_ROUTES;
}
function selectNodes(selector, nodes) {
  const [key = "", value] = selector.split("=");
  if (value !== void 0) return nodes.filter(({ spec }) => spec.labels[key] === value);
  const byId3 = nodes.find(({ id }) => id === selector);
  if (byId3 !== void 0) return [byId3];
  const name = selector.toLowerCase();
  return nodes.filter(({ description }) => description.hostname.toLowerCase() === name);
}
var GATEWAY_KEY = "task:gateway:";
var gatewayKeyOf = (networkId) => `${GATEWAY_KEY}${networkId}`;
function isGatewayAttachment(attachment) {
  return attachment.key?.startsWith(GATEWAY_KEY) === true;
}

// src/model/network-route-syntax.ts
var FORM = "PREFIX via NODE... [from ADDRESS]";
var SELECTOR = /^\w[\w./-]{0,254}(?:=[\w./:@+-]{0,255})?$/;
var QUOTED_CHARS_MAX = 60;
var UNROUTABLE = Object.entries({
  "0.0.0.0/8": "unspecified",
  "127.0.0.0/8": "loopback",
  "169.254.0.0/16": "link-local",
  "224.0.0.0/4": "multicast",
  "255.255.255.255/32": "broadcast",
  "::/127": "loopback or unspecified",
  "fe80::/10": "link-local",
  "ff00::/8": "multicast"
});
var quote = (text2) => `'${text2.slice(0, QUOTED_CHARS_MAX).replace(/[^\x20-\x7e]/g, "?")}'`;
var prefixLengthOf = (cidr) => Number(cidr.split("/")[1]);
function isPrefixWithin(inner, outer) {
  return prefixLengthOf(inner) >= prefixLengthOf(outer) && isInSubnet(inner.split("/")[0] ?? "", outer);
}
function parseRoutePrefix(text2) {
  const [, literal2 = "", length] = /^([\da-f:.]{2,45})(?:\/(0|[1-9]\d{0,2}))?$/i.exec(text2) ?? [];
  const address = canonicalAddress(literal2);
  const isV6 = literal2.includes(":");
  const bitsMax = isV6 ? 128 : 32;
  const bits = Number(length ?? bitsMax);
  if (address === void 0 || address.includes(":") !== isV6 || bits > bitsMax)
    return {
      error: `${quote(text2)} is not a prefix: write a CIDR such as 192.168.1.0/24, or 0.0.0.0/0 for a default route`
    };
  const first = (isV6 ? import_ipaddr4.default.IPv6 : import_ipaddr4.default.IPv4).networkAddressFromCIDR(`${address}/${bits}`);
  const prefix = `${canonicalAddress(first.toString())}/${bits}`;
  if (prefix !== `${address}/${bits}`)
    return {
      error: `${text2} has host bits set: write ${prefix} for the subnet, or ${address}/${bitsMax} for one host`
    };
  const [, kind2] = UNROUTABLE.find(([range]) => isPrefixWithin(prefix, range)) ?? [];
  if (kind2 === void 0) return { prefix };
  return {
    error: `${prefix} has only ${kind2} addresses, which gateways do not forward: use a routable unicast prefix`
  };
}
function findSelectorError(prefix, via) {
  if (via.length > GATEWAYS_PER_ROUTE_MAX)
    return `the route to ${prefix} has more than ${GATEWAYS_PER_ROUTE_MAX} gateways: remove some`;
  if (via.includes("via"))
    return `the route to ${prefix} has 'via' twice: separate routes with commas`;
  const address = via.find((word) => canonicalAddress(word) !== void 0);
  if (address !== void 0)
    return `gateway ${quote(address)} is an address: name a node of the swarm that can reach ${prefix}`;
  const malformed = via.find((word) => !SELECTOR.test(word));
  return malformed && `${quote(malformed)} is not a gateway: write a node name, a node ID, or a node label as KEY=VALUE`;
}
function parseRoute(text2) {
  const [destination = "", keyword, ...words] = text2.split(/\s+/);
  const source = words.at(-2) === "from" ? words.splice(-2)[1] : void 0;
  if (keyword !== "via" || words.length === 0 || words.includes("from"))
    return { error: `${quote(text2)} is not a route: write ${FORM}, with spaces between the nodes` };
  const parsed2 = parseRoutePrefix(destination);
  if ("error" in parsed2) return parsed2;
  const { prefix } = parsed2;
  const via = [...new Set(words)];
  const error2 = findSelectorError(prefix, via);
  if (error2 !== void 0) return { error: error2 };
  if (source === void 0) return { prefix, via };
  const [address] = FLOATING_ADDRESSES.parse(source) ?? [];
  if (address !== void 0 && address.includes(":") === prefix.includes(":"))
    return { prefix, via, address };
  return {
    error: `${quote(source)} cannot be the source address for ${prefix}: write a unicast IPv${prefix.includes(":") ? 6 : 4} address without a prefix length`
  };
}
function parseRoutes(text2) {
  const items = text2.split(/[,\r\n]/).flatMap((item) => item.trim() || []);
  if (items.length > ROUTES_PER_NETWORK_MAX)
    return {
      error: `a network has at most ${ROUTES_PER_NETWORK_MAX} routes: combine prefixes, or use another network`
    };
  const routes = [];
  for (const item of items) {
    const route = parseRoute(item);
    if ("error" in route) return route;
    if (routes.some(({ prefix }) => prefix === route.prefix))
      return { error: `${route.prefix} has two routes: list all its gateways after one 'via'` };
    routes.push(route);
  }
  return { routes };
}
function formatRoute({ prefix, via, address }) {
  return `${prefix} via ${via.join(" ")}${address === void 0 ? "" : ` from ${address}`}`;
}
var NETWORK_ROUTES = {
  wanted: 'routes of the form "192.168.1.0/24 via edge1 edge2"',
  parse(text2) {
    const parsed2 = parseRoutes(text2);
    return "error" in parsed2 ? void 0 : parsed2.routes;
  },
  explain(text2) {
    const parsed2 = parseRoutes(text2);
    return "error" in parsed2 ? parsed2.error : void 0;
  },
  findCaveat(text2) {
    const address = text2.split(/[,\r\n]/).map((route) => route.trim().split(/\s/)[0] ?? "").find((prefix) => /(?:[.:]0|::)$/.test(prefix));
    if (address === void 0) return void 0;
    const [subnet, host] = address.includes(":") ? [64, 128] : [24, 32];
    return `the route to ${address} covers only that address: add a prefix length, such as /${subnet} for a subnet or /${host} for one host`;
  }
};

// src/model/policy-rules.ts
var import_ipaddr5 = __toESM(require_ipaddr(), 1);
var RULES_MAX = 1024;
var PORT_MAX = 65535;
var NAME2 = /^[a-zA-Z0-9][\w.-]{0,254}$/;
var QUOTED_CHARS_MAX2 = 80;
var PREFIXES = /* @__PURE__ */ new Map([
  ["service", "service"],
  ["stack", "stack"],
  ["attachment", "attachment"],
  ["container", "attachment"]
]);
function parsePorts(text2) {
  const lower = text2.toLowerCase();
  if (lower === "tcp" || lower === "udp" || lower === "icmp")
    return { protocol: lower, from: 0, to: PORT_MAX };
  const match = /^(\d{1,5})(?:-(\d{1,5}))?(?:\/(tcp|udp))?$/.exec(lower);
  if (match === null) return "ports are written as 443, 53/udp, 8000-8100/tcp, tcp, udp or icmp";
  const [from, to] = [Number(match[1]), Number(match[2] ?? match[1])];
  if (from < 1 || to > PORT_MAX) return `a port is a number from 1 to ${PORT_MAX}`;
  if (from > to) return "a range of ports begins with the lower one";
  return { protocol: match[3] === "udp" ? "udp" : "tcp", from, to };
}
function withPorts(rule, text2) {
  if (text2 === void 0) return rule;
  const ports2 = parsePorts(text2.trim());
  return typeof ports2 === "string" ? ports2 : { ...rule, ports: ports2 };
}
function parseAcceptRule(text2) {
  const parts = text2.split(":").map((part) => part.trim());
  const first = parts[0]?.toLowerCase() ?? "";
  const kind2 = PREFIXES.get(first);
  const [name = "", ports2, ...rest2] = kind2 === void 0 ? parts : parts.slice(1);
  if (canonicalAddress(text2.split("/")[0] ?? "") !== void 0 || /^\d+\.\d+\.\d+\./.test(text2))
    return "a source is a name, and addresses belong in shoal.allow-from or shoal.reach";
  if (rest2.length > 0) return "a rule is SOURCE or SOURCE:PORTS, and commas separate rules";
  if (first === "any" || first === "*") return withPorts({ source: { kind: "any" } }, ports2);
  if (!NAME2.test(name) || name.includes(".") && kind2 !== "stack" && kind2 !== "attachment")
    return "a source is a service's name, service:NAME, stack:NAME, container:NAME, attachment:NAME or any";
  if (kind2 === void 0 && /^\d+$/.test(name))
    return `a rule begins with its source, as in any:${name}`;
  return withPorts({ source: { kind: kind2 ?? "name", name } }, ports2);
}
function splitTarget(text2) {
  const match = /^\[([^\]]*)\](?::(.*))?$/.exec(text2) ?? /^([^:/]*(?:\/\d+)?)(?::([^:]*))?$/.exec(text2) ?? /^([^/]*\/\d+):(.*)$/.exec(text2);
  return [(match?.[1] ?? text2).trim(), match?.[2]];
}
function parseReachRule(text2) {
  const [target, ports2] = splitTarget(text2);
  const word = target === "*" ? "any" : target.toLowerCase();
  if (["any", "host", "internet"].includes(word)) return withPorts({ target: word }, ports2);
  const [, literal2 = "", length] = /^([^/%]*)(?:\/(\d{1,3}))?$/.exec(target) ?? [];
  const address = canonicalAddress(literal2);
  const isV6 = literal2.includes(":");
  const bitsMax = isV6 ? 128 : 32;
  const bits = Number(length ?? bitsMax);
  if (address === void 0 || address.includes(":") !== isV6 || bits > bitsMax)
    return "a destination is an address, a CIDR, host, internet or any, but no DNS name";
  const family = isV6 ? import_ipaddr5.default.IPv6 : import_ipaddr5.default.IPv4;
  const base = canonicalAddress(family.networkAddressFromCIDR(`${address}/${bits}`).toString());
  return withPorts({ target: `${base}/${bits}` }, ports2);
}
function explainPortList(previous, item) {
  const [, subject, ports2 = ""] = /^(.*):([^:]*)$/.exec(previous ?? "") ?? [];
  if ([ports2.trim(), item].some((text2) => typeof parsePorts(text2) === "string")) return void 0;
  return `each port needs a rule of its own, as in ${subject}:${item}`;
}
function listOf(parseRule, wanted) {
  const parseList = (text2) => {
    if (text2.toLowerCase() === "none") return [];
    const items = text2.split(/[,\n]/).flatMap((item) => item.trim() || []);
    if (items.length === 0) return "it is empty; write 'none' to allow nothing";
    if (items.length > RULES_MAX) return `it has more than ${RULES_MAX} rules`;
    const rules = [];
    for (const [i, item] of items.entries()) {
      const rule = item.toLowerCase() === "none" ? "'none' must stand alone" : parseRule(item);
      if (typeof rule === "string")
        return `in '${item.slice(0, QUOTED_CHARS_MAX2).replace(/[^\x20-\x7e]/g, "?")}', ${explainPortList(items[i - 1], item) ?? rule}`;
      rules.push(rule);
    }
    return rules;
  };
  return {
    wanted,
    parse(text2) {
      const rules = parseList(text2);
      return typeof rules === "string" ? void 0 : rules;
    },
    explain(text2) {
      const rules = parseList(text2);
      return typeof rules === "string" ? rules : void 0;
    }
  };
}
var ACCEPT_RULES = listOf(
  parseAcceptRule,
  "none, or rules such as api:5432/tcp,stack:shop"
);
var REACH_RULES = listOf(
  parseReachRule,
  "none, or rules such as 192.0.2.0/24:443/tcp,host:53/udp"
);

// src/model/relabel.ts
var RELABEL_LIST = {
  wanted: "targets of bind mounts such as /data:Z,/static:z",
  parse(text2) {
    const entries = text2.split(",").map((entry) => entry.trim());
    if (!entries.every((entry) => entry.startsWith("/") && /:[zZ]$/.test(entry))) return void 0;
    return new Map(entries.map((entry) => [entry.slice(0, -2), entry.slice(-1)]));
  }
};

// src/model/sites.ts
var SITES_LEVEL = 12;
var SITE_CHARS_MAX = 127;
var isSiteKey = (key) => /^[\w.-]{1,128}$/.test(key);
var isSiteValue = (value) => value !== "" && value.length <= SITE_CHARS_MAX && value === value.trim() && !/[\p{Cc}\p{Cs}]/u.test(value);
var SITE_SYNTAX = {
  wanted: "a node label with its value, such as site=berlin",
  parse(text2) {
    const at2 = text2.indexOf("=");
    const site = { key: text2.slice(0, at2), value: text2.slice(at2 + 1) };
    return at2 > 0 && isSiteKey(site.key) && isSiteValue(site.value) ? site : void 0;
  }
};
var formatSite = ({ key, value }) => `${key}=${value}`;
var foldSiteValue = (value) => value.toLowerCase();
var areDisjointSites = (a, b2) => a !== void 0 && a.key === b2?.key && foldSiteValue(a.value) !== foldSiteValue(b2.value);
function constraintOfSite({ key, value }) {
  if (/^[\w .:-]+$/.test(value)) return `node.labels.${key}==${value}`;
  const escapeUnit = (unit) => `\\u${unit.charCodeAt(0).toString(16).padStart(4, "0")}`;
  return `node.labels.${key}==/(?i)^${value.replaceAll(/[^\w -]/g, escapeUnit)}$/`;
}

// src/model/start-order.ts
var CONDITIONS = ["started", "healthy", "completed"];
var PREREQUISITES = {
  wanted: "services with conditions, such as shop_db:healthy,shop_migrate:completed",
  parse(text2) {
    const prerequisites = [];
    for (const item of text2.split(",")) {
      const [, service, word] = /^([a-zA-Z0-9][\w.-]*):([a-z]+)$/.exec(item.trim()) ?? [];
      const condition = CONDITIONS.find((one) => one === word);
      if (service === void 0 || condition === void 0) return void 0;
      prerequisites.push({ service, condition });
    }
    return prerequisites;
  }
};

// src/model/uplinks.ts
var isUplinkName = (name) => /^\w[\w.-]{0,14}$/.test(name);

// src/model/labels.ts
var BALANCE_METHODS = ["rr", "wrr", "lc", "sh", "maglev", "p2c", "latency"];
var LINK_PROFILES = ["lan", "wan"];
var HOUR_MS = 36e5;
var BALANCING = { scopes: ["service"] };
var STRICT = { scopes: ["service"], refusedOn: ["service"] };
var ACCESS = { ...STRICT, needsProxy: true };
var OFFLINE = { refusedOn: ["service", "swarm", "secret"] };
var POLICY = {
  scopes: ["service", "network", "swarm"],
  refusedOn: ["service", "network", "swarm"],
  level: 7,
  isAppliedByNode: true
};
var SCHEDULE = { ...STRICT, level: 7 };
var DEVICE = {
  scopes: ["container"],
  refusedOn: ["container"],
  level: 7,
  isAppliedByNode: true
};
var FLOATING = { ...STRICT, level: 7 };
var HTTP = { ...STRICT, level: 8 };
var ROUTE_LEVEL = 9;
var ROUTE = { ...STRICT, level: ROUTE_LEVEL, isAppliedByProxy: true };
var BACKUP = { ...STRICT, level: 10 };
var ACME = { scopes: ["swarm"], refusedOn: ["swarm"], level: 8 };
var INTERNAL = { isInternal: true, syntax: TEXT };
var LABELS = {
  "shoal.balance": {
    ...BALANCING,
    syntax: oneOfSyntax(...BALANCE_METHODS),
    default: "rr",
    help: "balancing algorithm"
  },
  "shoal.balance.weights": {
    ...BALANCING,
    syntax: WEIGHTS,
    help: "weight of each replica, 1 to 1,000; not for rr"
  },
  "shoal.affinity": {
    ...BALANCING,
    syntax: oneOfSyntax("client-ip", "none"),
    default: "none",
    help: "session affinity (sticky sessions): a client keeps its task while the task is ready"
  },
  "shoal.affinity.lifetime": {
    ...BALANCING,
    syntax: duration2(),
    default: "3h",
    help: "affinity timeout, counted from the client's last new flow"
  },
  "shoal.locality": {
    ...BALANCING,
    syntax: oneOfSyntax("prefer-local", "any"),
    default: "any",
    help: "prefer tasks on the node that accepted the flow"
  },
  "shoal.locality.overflow": {
    ...BALANCING,
    syntax: countSyntax("a number of flows"),
    default: "0",
    help: "number of open flows on a local task above which traffic spills over to other nodes"
  },
  "shoal.slow-start": {
    ...BALANCING,
    syntax: duration2(),
    default: "0",
    help: "slow start: ramp-up time in which a new task's share rises from 10 % to 100 %; not for sh, maglev or affinity"
  },
  "shoal.drain": {
    ...BALANCING,
    syntax: duration2("a duration up to 1m", 0, 6e4),
    // The default is enough for requests in progress; an update does not wait for long-lived connections.
    default: "5s",
    help: "connection draining: time for open connections to finish before a task gets its stop signal"
  },
  // `preserve`: as the source address if possible, otherwise as with `snat`, where the source is the accepting node.
  "shoal.client-address": {
    ...BALANCING,
    needsProxy: true,
    syntax: oneOfSyntax("preserve", "snat", "proxy-v1", "proxy-v2"),
    default: "preserve",
    help: "how the client's IP address reaches tasks; the PROXY protocol needs ingress mode"
  },
  "shoal.outlier": {
    ...BALANCING,
    syntax: oneOfSyntax("on", "off"),
    default: "on",
    help: "outlier detection"
  },
  "shoal.outlier.failures": {
    ...BALANCING,
    syntax: countSyntax("a number of failures"),
    default: "5",
    help: "outlier detection: consecutive failures that eject a task"
  },
  "shoal.outlier.slow": {
    ...BALANCING,
    // Lower factors would eject tasks for normal variation.
    syntax: orWord("off", 0, countSyntax("a factor from 2 to 1000", 2, 1e3)),
    help: "eject a task (TCP) whose responses take this many times as long as the others'"
  },
  "shoal.outlier.ejection": {
    ...BALANCING,
    syntax: duration2(),
    default: "10s",
    help: "length of an ejection; doubles each time, up to 5 minutes"
  },
  "shoal.outlier.ceiling": {
    ...BALANCING,
    syntax: PERCENTAGE,
    default: "50%",
    help: "maximum share of ready tasks that may be ejected or excluded at the same time"
  },
  // Without a level, so that it can be set before an upgrade.
  "shoal.ready-timeout": {
    ...BALANCING,
    syntax: orWord(
      "off",
      0,
      duration2("a duration from 1s to 24h, such as 10m", 1e3, 24 * HOUR_MS)
    ),
    default: "2m",
    help: "readiness timeout, after which an unready task fails; if unset, the task fails only when that helps the service; off disables all update heuristics"
  },
  "shoal.check": {
    ...STRICT,
    syntax: oneOfSyntax("tcp", "http"),
    help: "active health check, run by the task's node"
  },
  "shoal.check.port": {
    ...STRICT,
    syntax: positive(65535, "a port number"),
    help: "task port for the health check"
  },
  "shoal.check.path": {
    ...STRICT,
    syntax: HTTP_PATH,
    default: "/",
    help: "path of the HTTP health check"
  },
  "shoal.check.status": {
    ...STRICT,
    syntax: HTTP_STATUSES,
    default: "200-399",
    help: "HTTP status codes that count as a success"
  },
  "shoal.check.interval": {
    ...STRICT,
    syntax: duration2("a duration from 100ms to 1h", 100, HOUR_MS),
    default: "5s",
    help: "health check interval, \xB110 %"
  },
  "shoal.check.timeout": {
    ...STRICT,
    syntax: duration2("a duration from 10ms to 1m", 10, 6e4),
    default: "2s",
    help: "health check timeout"
  },
  "shoal.check.fall": {
    ...STRICT,
    syntax: positive(100),
    default: "3",
    help: "consecutive failures that exclude a task"
  },
  "shoal.check.rise": {
    ...STRICT,
    syntax: positive(100),
    default: "2",
    help: "consecutive successes that re-admit a task"
  },
  "shoal.allow-from": {
    ...ACCESS,
    isAppliedByProxy: true,
    syntax: ADDRESS_RANGES,
    ifInvalid: [],
    help: "IP allowlist: clients that may connect"
  },
  "shoal.bind": {
    ...STRICT,
    syntax: LISTEN_ADDRESSES,
    ifInvalid: { ranges: [], interfaces: /* @__PURE__ */ new Set() },
    help: "node addresses to listen on"
  },
  "shoal.address": {
    ...FLOATING,
    syntax: FLOATING_ADDRESSES,
    help: "floating addresses at which the published ports listen"
  },
  "shoal.address.mode": {
    ...FLOATING,
    syntax: oneOfSyntax(...ADDRESS_MODES),
    default: "link",
    help: "whether one node announces an address on its LAN, or all hold it for a routing daemon (BGP)"
  },
  "shoal.vip": {
    ...STRICT,
    level: STABLE_VIP_LEVEL,
    syntax: FIXED_VIPS,
    help: "fixed virtual IPs, at most one per network and address family"
  },
  "shoal.connections-max": {
    ...ACCESS,
    syntax: FLOW_COUNT,
    help: "connection limit: open flows per port and node"
  },
  "shoal.rate": {
    ...ACCESS,
    syntax: FLOW_RATE,
    help: "rate limit: new flows per second for each client, port and node, with a burst of N"
  },
  "shoal.http.host": {
    ...HTTP,
    syntax: HOST_NAMES,
    help: "hostnames that the HTTP proxy routes to the service"
  },
  "shoal.http.port": {
    ...HTTP,
    syntax: TASK_PORT,
    default: "80",
    help: "port at which the tasks serve plain HTTP"
  },
  "shoal.http.protocol": {
    ...ROUTE,
    syntax: TASK_PROTOCOL,
    default: "http",
    help: "protocol of the tasks; gRPC needs h2c"
  },
  "shoal.http.port-by-name": {
    ...ROUTE,
    syntax: PORTS_BY_HOST,
    help: "names that go to another port or protocol of the tasks"
  },
  "shoal.http.path": {
    ...HTTP,
    syntax: PATH_PREFIX,
    default: "/",
    help: "path prefix: only requests for this path and those below it go to the service"
  },
  "shoal.http.redirect": {
    ...ROUTE,
    syntax: REDIRECTS,
    help: "additional names, which redirect to the first hostname or to the one after ="
  },
  "shoal.http.auth": {
    ...ROUTE,
    syntax: SECRET_NAME,
    // No secret has this name, so the site is closed.
    ifInvalid: "?",
    help: "secret with an htpasswd file for HTTP basic authentication"
  },
  "shoal.http.trusted-proxies": {
    ...ROUTE,
    syntax: ADDRESS_RANGES,
    help: "trusted proxies, such as a CDN's, whose X-Forwarded-For identifies the client"
  },
  "shoal.http.certificate": {
    ...HTTP,
    syntax: CERTIFICATE_SOURCE,
    default: "auto",
    help: "source of the hostnames' TLS certificate"
  },
  "shoal.http.proxy": {
    ...HTTP,
    isAppliedByNode: true,
    syntax: BOOLEAN,
    default: "false",
    help: "marks a Caddy service as the HTTP proxy, which receives all routes and certificates"
  },
  "shoal.http.image": {
    ...HTTP,
    scopes: ["swarm"],
    refusedOn: ["swarm"],
    syntax: PROXY_IMAGE,
    help: "image of the proxy that Shoal creates"
  },
  "shoal.acme.directory": {
    ...ACME,
    syntax: ACME_DIRECTORY,
    ifInvalid: "none",
    help: "ACME directory of the certificate issuer"
  },
  "shoal.acme.root": {
    ...ACME,
    syntax: ROOT_CERTIFICATES,
    help: "root certificates that verify the issuer's own HTTPS server"
  },
  "shoal.acme.email": {
    ...ACME,
    syntax: EMAIL_ADDRESS,
    help: "contact email of the ACME account"
  },
  "shoal.acme.eab": {
    ...ACME,
    syntax: BINDING_SECRET,
    help: "secret with KEY_ID:HMAC_KEY, if the issuer requires an external account binding"
  },
  "shoal.acme.resolver": {
    ...ACME,
    syntax: DNS_SERVER,
    help: "DNS server with which the leader checks hostnames before ordering certificates"
  },
  "shoal.accept": {
    ...POLICY,
    syntax: ACCEPT_RULES,
    ifInvalid: [],
    help: "inbound policy: who may connect to the tasks"
  },
  "shoal.reach": {
    ...POLICY,
    scopes: ["service", "swarm"],
    refusedOn: ["service", "swarm"],
    syntax: REACH_RULES,
    ifInvalid: [],
    help: "egress policy: what the tasks may reach outside the overlay networks"
  },
  "shoal.policy": {
    ...POLICY,
    syntax: oneOfSyntax("enforce", "audit", "off"),
    ifInvalid: "enforce",
    help: "whether flows that no rule allows are denied or only reported"
  },
  "shoal.routes": {
    scopes: ["network"],
    refusedOn: ["network"],
    level: NETWORK_ROUTES_LEVEL,
    isAppliedByNode: true,
    syntax: NETWORK_ROUTES,
    help: "prefixes that the network reaches through gateway nodes"
  },
  "shoal.devices": {
    ...DEVICE,
    syntax: DEVICE_LIST,
    help: "devices that each task gets, and shares with other tasks"
  },
  "shoal.gpus": {
    ...DEVICE,
    syntax: UNIT_REQUEST,
    default: "0",
    help: "GPUs that each task reserves for itself"
  },
  "shoal.gpus.kind": {
    ...DEVICE,
    syntax: CDI_KIND,
    default: "*/gpu",
    help: "CDI kind of the reserved devices"
  },
  "shoal.privileged": {
    ...DEVICE,
    syntax: BOOLEAN,
    default: "false",
    help: "tasks get all capabilities and all devices"
  },
  // It needs no level: an older node ignores it, as it has always ignored `:z`.
  "shoal.relabel": {
    scopes: ["container"],
    syntax: RELABEL_LIST,
    help: "bind mounts whose files are relabelled for SELinux"
  },
  "shoal.shm-size": {
    ...DEVICE,
    syntax: BYTE_SIZE,
    help: "size of /dev/shm"
  },
  "shoal.schedule": {
    ...SCHEDULE,
    syntax: CRON_PATTERN,
    help: "cron schedule of a job"
  },
  "shoal.schedule.timezone": {
    ...SCHEDULE,
    syntax: TIME_ZONE,
    default: "UTC",
    help: "time zone of the schedule"
  },
  "shoal.schedule.overlap": {
    ...SCHEDULE,
    syntax: oneOfSyntax("wait", "skip", "replace"),
    default: "wait",
    help: "what happens if a run is due while the previous one is still running"
  },
  "shoal.schedule.deadline": {
    ...SCHEDULE,
    // A shorter deadline would skip runs that the leader handles in time.
    syntax: orWord("none", Infinity, duration2("a duration from 1s, such as 30m", 1e3)),
    default: "none",
    help: "delay after which a run that has not started is skipped"
  },
  "shoal.strategy": {
    scopes: ["service", "swarm"],
    syntax: oneOfSyntax("spread", "binpack", "random"),
    default: "spread",
    ifInvalid: "spread",
    help: "placement strategy for new tasks"
  },
  "shoal.volumes": {
    ...STRICT,
    level: 7,
    syntax: anyCase(oneOfSyntax("pinned", "free")),
    help: "whether each replica stays on the node that has its data"
  },
  "shoal.volumes.shared-with": {
    ...STRICT,
    level: 9,
    syntax: NAMES,
    help: "services and containers that may write to its volumes while it runs"
  },
  "shoal.backup.dump": {
    ...BACKUP,
    syntax: SHELL_COMMAND,
    help: "command that writes a backup to standard output, instead of copying the volumes"
  },
  "shoal.backup.restore": {
    ...BACKUP,
    syntax: SHELL_COMMAND,
    help: "command that loads a dump from standard input"
  },
  "shoal.backup.files": {
    ...BACKUP,
    syntax: MOUNT_TARGETS,
    help: "mounts, or paths within them, that backups copy as files in addition to the dump"
  },
  "shoal.backup.in-place": {
    ...BACKUP,
    level: 11,
    syntax: MOUNT_TARGETS,
    help: "mounts that backups read while they change, without a temporary copy; not for databases"
  },
  "shoal.backup.per-node": {
    ...BACKUP,
    level: 11,
    syntax: BOOLEAN,
    default: "false",
    help: "backs up a global service on each of its nodes"
  },
  "shoal.backup.shared": {
    ...BACKUP,
    level: 12,
    syntax: BOOLEAN,
    help: "whether its mounts on shared storage are backed up; by default, if it was created with 0.9 or later"
  },
  "shoal.backup.exclude": {
    ...BACKUP,
    syntax: MOUNT_TARGETS,
    help: "mounts that backups do not copy"
  },
  "shoal.docker-socket": {
    ...STRICT,
    level: ACCESS_LEVEL,
    olderValues: ["agent", "engine"],
    isAppliedByNode: true,
    syntax: oneOfSyntax("viewer", "deployer", "agent", "engine"),
    default: "agent",
    help: "the role or the API that tasks get if they mount /var/run/docker.sock"
  },
  "shoal.ssh": {
    scopes: ["node"],
    syntax: TEXT,
    help: "the ssh destination at which shoal node upgrade finds the node"
  },
  "shoal.untrusted": {
    scopes: ["node"],
    refusedOn: ["node"],
    level: 11,
    syntax: BOOLEAN,
    help: "limits a worker to the tasks, keys and backups of the services that are explicitly placed on it"
  },
  "shoal.hostname": {
    scopes: ["node"],
    syntax: TEXT,
    help: "lets a worker rename itself to this hostname, although another node has or had it"
  },
  "shoal.preferred-uplink": {
    scopes: ["node"],
    refusedOn: ["node"],
    level: 12,
    syntax: {
      wanted: "the name of an interface, such as wwan0",
      parse: (text2) => isUplinkName(text2) ? text2 : void 0
    },
    help: "which of the agent's --uplinks the node prefers"
  },
  "shoal.restart-grace": {
    scopes: ["node", "agent"],
    refusedOn: ["node", "agent"],
    // Gossip forgets a member after a day.
    syntax: duration2("a duration from 0 to 24h, such as 90s or 10m", 0, 24 * HOUR_MS),
    default: "60s",
    help: "time that a node keeps its tasks while its host is up and its agent is down or unresponsive"
  },
  "shoal.cluster": {
    ...STRICT,
    level: CLUSTERS_LEVEL,
    syntax: CLUSTER_SYNTAX,
    help: "the cluster whose members its replicas are; they update in turn and keep their majority"
  },
  "shoal.site": {
    scopes: ["service", "network"],
    refusedOn: ["service", "network"],
    level: SITES_LEVEL,
    isAppliedByNode: true,
    syntax: SITE_SYNTAX,
    help: "the site that owns it; only its nodes run the tasks and publish the ports"
  },
  "shoal.hold": {
    scopes: ["node"],
    syntax: NAMES,
    help: "fleets whose rollouts skip this node's site"
  },
  "shoal.fleet": {
    ...INTERNAL,
    scopes: ["service"],
    help: "the fleet of which the service's stack is an instance"
  },
  "shoal.replace-after": {
    ...OFFLINE,
    scopes: ["service", "swarm"],
    // Timers cannot be longer than 24 days.
    syntax: orWord(
      "never",
      Infinity,
      duration2("a duration from 0 to 480h, such as 90s or 10m", 0, 480 * HOUR_MS)
    ),
    default: "20s",
    help: "time that a node may be unreachable before its tasks are replaced"
  },
  "shoal.on-return": {
    ...OFFLINE,
    scopes: ["service", "swarm"],
    syntax: oneOfSyntax("keep-replacement", "keep-original"),
    default: "keep-replacement",
    ifInvalid: "keep-replacement",
    help: "which task of a replica remains if both run when the node returns"
  },
  "shoal.egress": {
    ...STRICT,
    level: 12,
    syntax: oneOfSyntax("host", "failover"),
    default: "host",
    help: "whether the tasks' internet traffic and DNS take the host's route, or follow the node's active uplink"
  },
  "shoal.secret-storage": {
    ...OFFLINE,
    scopes: ["secret", "swarm"],
    syntax: oneOfSyntax("memory", "disk"),
    ifInvalid: "memory",
    help: "where nodes keep a secret"
  },
  "shoal.reserved-subnets": {
    ...OFFLINE,
    scopes: ["swarm"],
    syntax: IPV4_SUBNETS,
    help: "subnets that new networks and the egress bridge avoid"
  },
  "shoal.link-profile": {
    ...INTERNAL,
    scopes: ["agent"],
    syntax: oneOfSyntax(...LINK_PROFILES),
    default: "lan",
    help: "the agent's --link-profile"
  },
  "shoal.uplinks": {
    ...INTERNAL,
    scopes: ["agent"],
    help: "the state of each of the agent's --uplinks"
  },
  "shoal.other-addresses": {
    ...INTERNAL,
    scopes: ["agent"],
    help: "addresses at which other nodes try this one if the advertised address does not reply"
  },
  "shoal.paths.unreachable": {
    ...INTERNAL,
    scopes: ["agent"],
    help: "nodes that this node cannot reach"
  },
  "shoal.paths.relayed": {
    ...INTERNAL,
    scopes: ["agent"],
    help: "nodes that this node reaches through a relay or over TCP"
  },
  "shoal.paths.punched": {
    ...INTERNAL,
    scopes: ["agent"],
    help: "nodes that this node reaches by NAT hole punching"
  },
  "shoal.paths.mtu": {
    ...INTERNAL,
    scopes: ["agent"],
    help: "nodes to which the path has a small MTU"
  },
  "shoal.import.constraint": {
    ...INTERNAL,
    scopes: ["service"],
    help: "the constraint by which shoal import keeps a service on the node with its data"
  },
  "shoal.stack.after": {
    ...INTERNAL,
    ...STRICT,
    level: SITES_LEVEL,
    syntax: PREREQUISITES,
    help: "the depends_on of a fleet's service, which the leader enforces for sites that were offline"
  },
  "shoal.stack.spec-hash": {
    ...INTERNAL,
    scopes: ["service"],
    help: "hash by which shoal stack deploy recognizes an unchanged service"
  },
  "shoal.stack.image-hash": {
    ...INTERNAL,
    scopes: ["service"],
    help: "hashes by which shoal stack deploy recognizes an unchanged image"
  },
  "shoal.http.made-with": {
    ...INTERNAL,
    scopes: ["service"],
    help: "the setting from which Shoal last took the image of the proxy that it created"
  },
  "shoal.http.exposed": {
    ...INTERNAL,
    scopes: ["service"],
    syntax: positive(65535, "a port number"),
    help: "the only TCP port under expose in the compose file"
  },
  "shoal.http.task-ports": {
    ...INTERNAL,
    scopes: ["service"],
    syntax: PORT_NUMBERS,
    help: "ports at which the tasks serve HTTP, as managers tell them to nodes"
  },
  "shoal.http.port-detected": {
    ...INTERNAL,
    scopes: ["service"],
    help: "tells nodes that a manager has added shoal.http.port"
  },
  "shoal.temporary": {
    ...INTERNAL,
    scopes: ["service"],
    help: "the run or lease after which managers remove the service of a restore or an import"
  },
  "shoal.bench": {
    ...INTERNAL,
    scopes: ["service", "network", "config"],
    help: "the run of shoal bench that made the object"
  },
  "shoal.gameday.lease": {
    ...INTERNAL,
    scopes: ["service"],
    syntax: duration2(),
    help: "time without an update after which managers remove the service of shoal gameday"
  },
  "shoal.gameday.writes": {
    ...INTERNAL,
    scopes: ["service"],
    help: "counter by which shoal gameday tests writes"
  }
};
var LABEL_NAMES = Object.keys(LABELS);
function readLabel(name, ...sources) {
  const label = LABELS[name];
  for (const labels of sources) {
    const text2 = labels[name];
    if (text2 === void 0) continue;
    const value = label.syntax.parse(text2.trim()) ?? label.ifInvalid;
    if (value !== void 0) return value;
  }
  return label.default === void 0 ? void 0 : label.syntax.parse(label.default);
}

// src/model/route-networks.ts
function findRouteNetwork(networks) {
  return networks.find(({ target }) => !PREDEFINED_NETWORKS.has(target))?.target;
}

// src/model/updates/verdict.ts
var VERDICT_LEVEL = 11;
function readUpdateState(status) {
  const isOver = status?.state === "paused" && status.verdict?.state === "completed";
  return isOver ? "completed" : status?.state;
}

// src/model/readiness.ts
var READINESS_LEVEL = 9;
var WARNING_CHARS_MAX = 512;
var SERVED_PORTS_MAX = 32;
var port = int().min(1).max(65535);
var ports = array(port).max(SERVED_PORTS_MAX).readonly();
var common = {
  /** The ports that a successor is expected to open too. Those that a probe covers are left out. */
  tcp: ports,
  udp: ports,
  /** The probes of the host names got a status below 500. */
  answersWell: literal(true).exactOptional(),
  /** With `answersWell`: the highest of those statuses (feature level 11). */
  httpStatus: int().min(0).max(999).exactOptional(),
  /** How long the task took to open its ports and pass its probes. */
  startupMs: int().min(0).exactOptional(),
  /** Ports that only one replica serves at a time. In a task's status, that replica is another one. */
  standbyPorts: ports.exactOptional()
};
var servingSchema = object({
  ...common,
  /** The port that the task has for host names without a port of their own. */
  httpPort: port.exactOptional(),
  /** What the task lacks although it counts as ready. */
  warning: string2().max(WARNING_CHARS_MAX).exactOptional()
});
var predecessorSchema = object({
  ...common,
  /** No task of the service goes on serving, so holding flows back from the successor would help no client. */
  isLast: literal(true).exactOptional(),
  /** The replaced task is broken, and `answersWell` describes an earlier version (feature level 11). */
  isBroken: literal(true).exactOptional()
});
var usesHeuristics = (labels) => readLabel("shoal.ready-timeout", labels) > 0;
function withTaskPorts(service) {
  const { httpPorts } = service;
  const { labels } = service.spec;
  if (httpPorts === void 0) return labels;
  const detected = labels["shoal.http.port"] === void 0 && {
    "shoal.http.port": `${httpPorts[0]}`,
    "shoal.http.port-detected": "true"
  };
  return { ...labels, ...detected, "shoal.http.task-ports": httpPorts.join() };
}
var readHttpPorts = (labels) => readLabel("shoal.http.task-ports", labels) ?? [readLabel("shoal.http.port", labels)];

// src/model/https/http-routes.ts
var HTTP_LEVEL = LABELS["shoal.http.host"].level;
var PROXY_PORTS = { http: 80, https: 443 };
function isProxy(labels) {
  return labels["shoal.http.proxy"] !== void 0 && readLabel("shoal.http.proxy", labels);
}
function isProxyTask({ serviceLabels }) {
  return isProxy(serviceLabels);
}
function mapRoutedPorts(labels) {
  const [port2 = 0, ...otherPorts] = readHttpPorts(labels);
  const shared = { port: port2, ...otherPorts.length > 0 && { otherPorts } };
  const protocol = readLabel("shoal.http.protocol", labels);
  const byName = readLabel("shoal.http.port-by-name", labels);
  return new Map(
    readLabel("shoal.http.host", labels)?.map((host) => {
      const own2 = byName?.get(host);
      return [
        host,
        { ...own2 ? { port: own2.port } : shared, protocol: own2?.protocol ?? protocol }
      ];
    })
  );
}
function mapRedirects(labels) {
  const first = readLabel("shoal.http.host", labels)?.find((host) => !isWildcard(host)) ?? "";
  const written = readLabel("shoal.http.redirect", labels) ?? [];
  return new Map([...written].map(([host, to]) => [host, to || first]));
}
function listClaimedHosts(labels) {
  const hosts = readLabel("shoal.http.host", labels);
  return hosts === void 0 ? [] : [...hosts, ...mapRedirects(labels).keys()];
}
function toRoutedServices(rows) {
  const services = [];
  for (const row of rows)
    if (row.pendingDelete !== true && row.spec.labels["shoal.http.host"] !== void 0) {
      const { id, spec, endpoint } = row;
      const { virtualIps } = endpoint;
      const labels = withTaskPorts(row);
      services.push({ id, name: spec.name, labels, virtualIps, networks: listNetworks(spec) });
    }
  return services;
}
function readRoutes2({ id, name, labels, virtualIps, networks }) {
  if (labels["shoal.http.host"] === void 0) return [];
  const networkId = findRouteNetwork(networks);
  const cidr = virtualIps.find((vip) => vip.networkId === networkId)?.address;
  if (networkId === void 0 || cidr === void 0) return [];
  const common2 = {
    path: readLabel("shoal.http.path", labels),
    serviceId: id,
    serviceName: name,
    stack: labels[NAMESPACE_LABEL],
    networkId,
    address: cidr.slice(0, cidr.indexOf("/"))
  };
  const auth = readLabel("shoal.http.auth", labels);
  const settings = {
    certificate: readLabel("shoal.http.certificate", labels),
    trustedProxies: readLabel("shoal.http.trusted-proxies", labels),
    allowFrom: readLabel("shoal.allow-from", labels)
  };
  const served = Array.from(mapRoutedPorts(labels), ([host, { protocol, ...ports2 }]) => {
    return {
      host,
      ...common2,
      ...ports2,
      ...settings,
      auth,
      ...protocol === "h2c" && { protocol }
    };
  });
  const redirects = [...mapRedirects(labels)].flatMap(([host, redirectTo]) => {
    const target = served.find((one) => one.host === redirectTo && !isWildcard(one.host));
    const isServed = served.some((one) => one.host === host);
    return target && !isServed ? { ...target, host, redirectTo, auth: void 0 } : [];
  });
  return [...served, ...redirects];
}
var isWildcard = (host) => host.startsWith("*.");
var rank = ({ certificate }) => certificate === "none" ? 0 : certificate === "auto" ? 1 : 2;
function deriveSites(services) {
  const routes = [...services].flatMap(readRoutes2).sort(
    (a, b2) => Number(isWildcard(a.host)) - Number(isWildcard(b2.host)) || compareText(a.host, b2.host) || b2.path.length - a.path.length || compareText(a.path, b2.path) || compareText(a.serviceName, b2.serviceName)
  );
  const sites = [];
  for (const route of routes) {
    const site = sites.at(-1);
    if (site?.host !== route.host) sites.push({ host: route.host, routes: [route], owner: route });
    else if (site.routes.at(-1)?.path !== route.path) {
      site.routes.push(route);
      if (rank(route) >= rank(site.owner)) site.owner = route;
    }
  }
  return sites;
}
var routeKeyOf = (taskId, networkId) => `task:${taskId}:${networkId}:route`;
function taskIdOfRouteKey(key) {
  return key.startsWith("task:") && key.endsWith(":route") ? key.split(":")[1] : void 0;
}
function listCertificateSecrets(labels) {
  const source = readLabel("shoal.http.certificate", labels);
  return typeof source === "string" ? [] : source;
}
function listLabelSecrets(labels) {
  const auth = readLabel("shoal.http.auth", labels);
  return [
    ["shoal.http.certificate", listCertificateSecrets(labels)],
    ["shoal.http.auth", auth === void 0 ? [] : [auth]]
  ];
}
function findInStack(name, stack, find) {
  return (stack === void 0 ? void 0 : find(`${stack}_${name}`)) ?? find(name);
}

// src/model/https/http-checks.ts
function findSpecFault(spec, level) {
  const hosts = readLabel("shoal.http.host", spec.labels);
  if (hosts === void 0) return void 0;
  const isKnown2 = level >= ROUTE_LEVEL;
  const fault = findHostFault2(spec, isKnown2 ? listClaimedHosts(spec.labels) : hosts);
  if (fault !== void 0) return `label shoal.http.host ${fault}`;
  return isKnown2 ? findNameFault(spec.labels, hosts) : void 0;
}
function findHostFault2(spec, hosts) {
  if (isProxy(spec.labels)) return "would route the proxy to itself: remove one of the two labels";
  if (spec.mode.kind.endsWith("-job"))
    return "needs a service that keeps running, and this is a job";
  if (findRouteNetwork(listNetworks(spec)) === void 0)
    return "needs an overlay network: create one with 'shoal network create NAME', and give the service '--network NAME'";
  if (spec.endpoint?.mode === "dnsrr") return "needs a virtual IP: use the endpoint mode vip";
  const wildcard = hosts.find(isWildcard);
  if (wildcard !== void 0 && readLabel("shoal.http.certificate", spec.labels) === "auto")
    return `has the wildcard ${wildcard}, for which Shoal cannot order a certificate: set shoal.http.certificate to your own secrets, or to none`;
  return void 0;
}
function findNameFault(labels, hosts) {
  for (const [host, to] of mapRedirects(labels)) {
    if (hosts.includes(host))
      return `label shoal.http.redirect has ${host}, which the service also serves: remove it from shoal.http.host`;
    if (!hosts.includes(to) || isWildcard(to))
      return `label shoal.http.redirect has no target for ${host}: choose a name of shoal.http.host that is no wildcard`;
  }
  for (const host of readLabel("shoal.http.port-by-name", labels)?.keys() ?? [])
    if (!hosts.includes(host))
      return `label shoal.http.port-by-name has ${host}, which the service does not serve: add it to shoal.http.host`;
  return void 0;
}
var adviseOnTakenRoute = (site) => site ? "host names are the same at all sites, so give each site its own, or publish a port" : "choose another name, or another shoal.http.path";
var isNamed = (one) => one?.labels["shoal.http.host"] !== void 0;
var findProxyPort = (one) => one?.endpoint?.ports?.find(
  ({ protocol, publishedPort: port2 }) => protocol === "tcp" && (port2 === PROXY_PORTS.http || port2 === PROXY_PORTS.https)
)?.publishedPort;
function findPortConflict(service, before, all) {
  const gains = (has) => has(service) && !has(before);
  if (!(gains(isNamed) || gains(findProxyPort)) || all.some(({ labels }) => isProxy(labels)))
    return void 0;
  const sorted = all.toSorted((a, b2) => a.name < b2.name ? -1 : 1);
  const [named, holder] = [sorted.find(isNamed), sorted.find(findProxyPort)];
  if (named === void 0 || holder === void 0) return void 0;
  return `service ${holder.name} publishes port ${findProxyPort(holder)}, which the HTTP proxy needs for the host name of service ${named.name}: remove that port, or first create a proxy on other ports with the label shoal.http.proxy=true`;
}
function keepProtections(previous, failed2) {
  if (!("shoal.http.host" in previous && "shoal.http.host" in failed2)) return previous;
  const labels = { ...previous };
  const restoresRanges = "shoal.allow-from" in previous && !("shoal.allow-from" in failed2);
  const ofClients = restoresRanges ? [] : ["shoal.allow-from", "shoal.http.trusted-proxies"];
  if (!restoresRanges) delete labels["shoal.http.trusted-proxies"];
  for (const name of [...ofClients, "shoal.http.auth"])
    if (failed2[name] !== void 0) labels[name] = failed2[name];
  return labels;
}

// src/model/constraint.ts
var import_ipaddr6 = __toESM(require_ipaddr(), 1);

// node_modules/re2js/build/index.js
/*!
* re2js
* RE2JS is the JavaScript port of RE2, a regular expression engine that provides linear time matching
*
* @version v2.14.0
* @author Oleksii Vasyliev
* @homepage https://github.com/le0pard/re2js#readme
* @repository git+https://github.com/le0pard/re2js.git
* @license MIT
*/
var RE2Flags = class RE2Flags2 {
  static FOLD_CASE = 1;
  static LITERAL = 2;
  static CLASS_NL = 4;
  static DOT_NL = 8;
  static ONE_LINE = 16;
  static NON_GREEDY = 32;
  static PERL_X = 64;
  static UNICODE_GROUPS = 128;
  static WAS_DOLLAR = 256;
  static LOOKBEHIND = 512;
  static MATCH_NL = RE2Flags2.CLASS_NL | RE2Flags2.DOT_NL;
  static PERL = RE2Flags2.CLASS_NL | RE2Flags2.ONE_LINE | RE2Flags2.PERL_X | RE2Flags2.UNICODE_GROUPS;
  static POSIX = 0;
  static UNANCHORED = 0;
  static ANCHOR_START = 1;
  static ANCHOR_BOTH = 2;
  static ANCHOR_POS = 3;
};
var PublicFlags = {
  CASE_INSENSITIVE: 1,
  DOTALL: 2,
  MULTILINE: 4,
  DISABLE_UNICODE_GROUPS: 8,
  LONGEST_MATCH: 16,
  LOOKBEHINDS: 512
};
var ASCII_SIZE = 128;
var ASCII_TO_UPPER = new Int32Array(ASCII_SIZE);
var ASCII_TO_LOWER = new Int32Array(ASCII_SIZE);
var MAX_BMP = 65535;
for (let i = 0; i < ASCII_SIZE; i++) {
  if (i >= 97 && i <= 122) ASCII_TO_UPPER[i] = i - 32;
  else ASCII_TO_UPPER[i] = i;
  if (i >= 65 && i <= 90) ASCII_TO_LOWER[i] = i + 32;
  else ASCII_TO_LOWER[i] = i;
}
var Codepoint = class {
  static CODES = Object.freeze({
    "\x07": 7,
    "\b": 8,
    "	": 9,
    "\n": 10,
    "\v": 11,
    "\f": 12,
    "\r": 13,
    " ": 32,
    '"': 34,
    $: 36,
    "&": 38,
    "'": 39,
    "(": 40,
    ")": 41,
    "*": 42,
    "+": 43,
    "-": 45,
    ".": 46,
    0: 48,
    1: 49,
    2: 50,
    3: 51,
    4: 52,
    5: 53,
    6: 54,
    7: 55,
    8: 56,
    9: 57,
    ":": 58,
    "<": 60,
    ">": 62,
    "?": 63,
    A: 65,
    B: 66,
    C: 67,
    F: 70,
    P: 80,
    Q: 81,
    U: 85,
    Z: 90,
    "[": 91,
    "\\": 92,
    "]": 93,
    "^": 94,
    _: 95,
    "`": 96,
    a: 97,
    b: 98,
    f: 102,
    i: 105,
    m: 109,
    n: 110,
    r: 114,
    s: 115,
    t: 116,
    v: 118,
    x: 120,
    z: 122,
    "{": 123,
    "|": 124,
    "}": 125
  });
  static toUpperCase(codepoint) {
    if (codepoint < ASCII_SIZE) return ASCII_TO_UPPER[codepoint];
    const s = String.fromCodePoint(codepoint).toUpperCase();
    const expectedLen = s.codePointAt(0) > MAX_BMP ? 2 : 1;
    if (s.length > expectedLen) return codepoint;
    const sOrigin = String.fromCodePoint(s.codePointAt(0)).toLowerCase();
    const originExpectedLen = sOrigin.codePointAt(0) > MAX_BMP ? 2 : 1;
    if (sOrigin.length > originExpectedLen || sOrigin.codePointAt(0) !== codepoint) return codepoint;
    return s.codePointAt(0);
  }
  static toLowerCase(codepoint) {
    if (codepoint < ASCII_SIZE) return ASCII_TO_LOWER[codepoint];
    const s = String.fromCodePoint(codepoint).toLowerCase();
    const expectedLen = s.codePointAt(0) > MAX_BMP ? 2 : 1;
    if (s.length > expectedLen) return codepoint;
    const sOrigin = String.fromCodePoint(s.codePointAt(0)).toUpperCase();
    const originExpectedLen = sOrigin.codePointAt(0) > MAX_BMP ? 2 : 1;
    if (sOrigin.length > originExpectedLen || sOrigin.codePointAt(0) !== codepoint) return codepoint;
    return s.codePointAt(0);
  }
};
var UnicodeRangeTable = class {
  /**
  * @param {Uint32Array | number[]} data
  * @param {boolean} isStride1
  */
  constructor(data, isStride1 = false) {
    this.data = data;
    this.isStride1 = isStride1;
    this.SIZE = isStride1 ? 2 : 3;
  }
  getLo(index2) {
    return this.data[index2 * this.SIZE];
  }
  getHi(index2) {
    return this.data[index2 * this.SIZE + 1];
  }
  getStride(index2) {
    return this.isStride1 ? 1 : this.data[index2 * this.SIZE + 2];
  }
  get length() {
    return this.data.length / this.SIZE;
  }
};
var B64 = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+-";
var B64_MAP = /* @__PURE__ */ new Uint8Array(256);
for (let i = 0; i < 64; i++) B64_MAP[B64.charCodeAt(i)] = i;
var decodeVLQ = (str) => {
  const res = [];
  let value = 0;
  let shift = 0;
  for (let i = 0; i < str.length; i++) {
    const digit = B64_MAP[str.charCodeAt(i)];
    value |= (digit & 31) << shift;
    if ((digit & 32) === 0) {
      res.push(value);
      value = 0;
      shift = 0;
    } else shift += 5;
  }
  return res;
};
var decodeRanges = (str, isStride1) => {
  const res = decodeVLQ(str);
  const numRanges = isStride1 ? res.length / 2 : res.length / 3;
  const out = new Uint32Array(numRanges * 3);
  let current = 0;
  let resIdx = 0;
  for (let i = 0; i < numRanges; i++) {
    current += res[resIdx++];
    out[i * 3] = current;
    current += res[resIdx++];
    out[i * 3 + 1] = current;
    out[i * 3 + 2] = isStride1 ? 1 : res[resIdx++];
  }
  return out;
};
var decodeOrbit = (str) => {
  const res = decodeVLQ(str);
  const map = /* @__PURE__ */ new Map();
  let currentKey = 0;
  for (let i = 0; i < res.length; i += 2) {
    currentKey += res[i];
    const zz = res[i + 1];
    const delta = zz >>> 1 ^ -(zz & 1);
    map.set(currentKey, currentKey + delta);
  }
  return map;
};
var LazyMap = class {
  constructor(initializer3) {
    this.initializer = initializer3;
    this.cache = /* @__PURE__ */ new Map();
  }
  has(key) {
    return Object.hasOwn(this.initializer, key);
  }
  get(key) {
    if (this.cache.has(key)) return this.cache.get(key);
    const val = this.has(key) ? this.initializer[key]() : null;
    this.cache.set(key, val);
    return val;
  }
};
var UnicodeTables = class {
  static _CASE_ORBIT = null;
  static get CASE_ORBIT() {
    if (!this._CASE_ORBIT) this._CASE_ORBIT = decodeOrbit("rCgCIgCY+rQI4QiCuuBLgCBgCBgCBgCBgCBgCBgCBgCBgCBgCBgCBgCBgCBgCBgCBgCBgCBgCBgCBgCBgCBgCBgCCgCBgCBgCBgCBgCBgCBgCB+7OB-BB-BB-BB-BB-BBskQB-BB-BB-BB-BB-BB-BB-BB-BB-BB-BB-BB-BB-BB-BB-BB-BB-BC-BB-BB-BB-BB-BB-BB-BByHBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBDCBBBCBBBCBBCCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBCCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBxHBCBBBCBBBCBBB3SBmMBkNBCBBBCBBB8MBCBBB6MB6MBCBBC+EB0MB2MBCBBB6MB+MBiGBmNBiNBCBBBmKBikzCBmNBqNBkIBsNBCBBBCBBBCBBB0NBCBBB0NDCBBB0NBCBBByNByNBCBBBCBBB2NBCBBDCBBCwDFCBCBDBCBCBDBCBCBDBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBB9EBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBCCBCBDBCBBBhGBvDBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBjICCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBH2iVBCBBBlKBwiVB+jVB+jVBCBBBlMBqEBuEBCBBBCBBBCBBBCBBBCBBB+hVB4hVB8hVBjNB7MC5MB5MCzMC1MB+0yCE5MB20yCC9MBu2yCBwyyCBo0yCChNBlNBo0yCBu-UBi0yCDlNC6-UBpNDrNIu+UDzNCm0yCBzNE0yyCBzNBpEBxNBxNBtEG1NLqxyCBkxyCnFoFrBCBBBCBBDCBBEkIBkIBkICoHHsCCqCBqCBqCCgEC+DB+DBmkOBgCBgCBgCBgCBgCBgCBgCBgCBgCBgCBgCBgCBgCBgCBgCBgCBgCC+BBgCBgCBgCBgCBgCBgCBgCBgCBrCBpCBpCBpCBmjOB-BB8BB-BB-BBgEB-BB-BByBBqgOBsDB-BBtwBB-BB-BB-BBsBBgDBCB-BB-BB-BBeB-BB-BB61OB-BB-BB-DB9DB9DBQB7DBmCE9CBrDBPBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBrFB-EBOBnHB3FB-FCCBBBNBCBBCjIBjIBjIBgFBgFBgFBgFBgFBgFBgFBgFBgFBgFBgFBgFBgFBgFBgFBgFBgCBgCBgCBgCBgCBgCBgCBgCBgCBgCBgCBgCBgCBgCBgCBgCBgCBgCBgCBgCBgCBgCBgCBgCBgCBgCBgCBgCBgCBgCBgCBgCB-BB-BB8kMB-BB6kMB-BB-BB-BB-BB-BB-BB-BB-BB-BBokMB-BB-BBkkMBkkMB-BB-BB-BB-BB-BB-BB-BB4jMB-BB-BB-BB-BB-BB-EB-EB-EB-EB-EB-EB-EB-EB-EB-EB-EB-EB-EB-EB-EB-EBCBBBCBoiMBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBJCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBeBCBBBCBBBCBBBCBBBCBBBCBBBCBBBdBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBCgDBgDBgDBgDBgDBgDBgDBgDBgDBgDBgDBgDBgDBgDBgDBgDBgDBgDBgDBgDBgDBgDBgDBgDBgDBgDBgDBgDBgDBgDBgDBgDBgDBgDBgDBgDBgDBgDL-CB-CB-CB-CB-CB-CB-CB-CB-CB-CB-CB-CB-CB-CB-CB-CB-CB-CB-CB-CB-CB-CB-CB-CB-CB-CB-CB-CB-CB-CB-CB-CB-CB-CB-CB-CB-CB-C64CgmOBgmOBgmOBgmOBgmOBgmOBgmOBgmOBgmOBgmOBgmOBgmOBgmOBgmOBgmOBgmOBgmOBgmOBgmOBgmOBgmOBgmOBgmOBgmOBgmOBgmOBgmOBgmOBgmOBgmOBgmOBgmOBgmOBgmOBgmOBgmOBgmOBgmOCgmOGgmODg8FBg8FBg8FBg8FBg8FBg8FBg8FBg8FBg8FBg8FBg8FBg8FBg8FBg8FBg8FBg8FBg8FBg8FBg8FBg8FBg8FBg8FBg8FBg8FBg8FBg8FBg8FBg8FBg8FBg8FBg8FBg8FBg8FBg8FBg8FBg8FBg8FBg8FBg8FBg8FBg8FBg8FBg8FDg8FBg8FBg8FhVg9rCBg9rCBg9rCBg9rCBg9rCBg9rCBg9rCBg9rCBg9rCBg9rCBg9rCBg9rCBg9rCBg9rCBg9rCBg9rCBg9rCBg9rCBg9rCBg9rCBg9rCBg9rCBg9rCBg9rCBg9rCBg9rCBg9rCBg9rCBg9rCBg9rCBg9rCBg9rCBg9rCBg9rCBg9rCBg9rCBg9rCBg9rCBg9rCBg9rCBg9rCBg9rCBg9rCBg9rCBg9rCBg9rCBg9rCBg9rCBg9rCBg9rCBg9rCBg9rCBg9rCBg9rCBg9rCBg9rCBg9rCBg9rCBg9rCBg9rCBg9rCBg9rCBg9rCBg9rCBg9rCBg9rCBg9rCBg9rCBg9rCBg9rCBg9rCBg9rCBg9rCBg9rCBg9rCBg9rCBg9rCBg9rCBg9rCBg9rCBQBQBQBQBQBQDPBPBPBPBPBPjkC7mMB5mMBnmMBjmMBCBlmMB3lMBpiMBk8kCBCBBG-7FB-7FB-7FB-7FB-7FB-7FB-7FB-7FB-7FB-7FB-7FB-7FB-7FB-7FB-7FB-7FB-7FB-7FB-7FB-7FB-7FB-7FB-7FB-7FB-7FB-7FB-7FB-7FB-7FB-7FB-7FB-7FB-7FB-7FB-7FB-7FB-7FB-7FB-7FB-7FB-7FB-7FB-7FD-7FB-7FB-7F6FoglCEsuHRwjlCyDCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCB0DBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBG1DD97OCCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBQBQBQBQBQBQBQBQBPBPBPBPBPBPBPBPBQBQBQBQBQBQDPBPBPBPBPBPDQBQBQBQBQBQBQBQBPBPBPBPBPBPBPBPBQBQBQBQBQBQBQBQBPBPBPBPBPBPBPBPBQBQBQBQBQBQDPBPBPBPBPBPEQCQCQCQCPCPCPCPBQBQBQBQBQBQBQBQBPBPBPBPBPBPBPBPB0EB0EBsFBsFBsFBsFBoGBoGBgIBgIBgHBgHB8HB8HDQBQBQBQBQBQBQBQBPBPBPBPBPBPBPBPBQBQBQBQBQBQBQBQBPBPBPBPBPBPBPBPBQBQBQBQBQBQBQBQBPBPBPBPBPBPBPBPBQBQCSFPBPBzEBzEBRCxnOFSFrFBrFBrFBrFBREQBQClkOFPBPBnGBnGFQBQCljOCODPBPB-GB-GBNHSF-HB-HB7HB7HBRqJ53OE9tQBrmQH4Bc3BSgBBgBBgBBgBBgBBgBBgBBgBBgBBgBBgBBgBBgBBgBBgBBgBBfBfBfBfBfBfBfBfBfBfBfBfBfBfBfBfECBByZ0BB0BB0BB0BB0BB0BB0BB0BB0BB0BB0BB0BB0BB0BB0BB0BB0BB0BB0BB0BB0BB0BB0BB0BB0BB0BBzBBzBBzBBzBBzBBzBBzBBzBBzBBzBBzBBzBBzBBzBBzBBzBBzBBzBBzBBzBBzBBzBBzBBzBBzBBzB34BgDBgDBgDBgDBgDBgDBgDBgDBgDBgDBgDBgDBgDBgDBgDBgDBgDBgDBgDBgDBgDBgDBgDBgDBgDBgDBgDBgDBgDBgDBgDBgDBgDBgDBgDBgDBgDBgDBgDBgDBgDBgDBgDBgDBgDBgDBgDBgDB-CB-CB-CB-CB-CB-CB-CB-CB-CB-CB-CB-CB-CB-CB-CB-CB-CB-CB-CB-CB-CB-CB-CB-CB-CB-CB-CB-CB-CB-CB-CB-CB-CB-CB-CB-CB-CB-CB-CB-CB-CB-CB-CB-CB-CB-CB-CB-CBCBBBt-UBruHBt+UB1iVBviVBCBBBCBBBCBBB3hVB5-UB9hVB7hVCCBBCCBBI9jVB9jVBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBICBBBCBBECBBN-lOB-lOB-lOB-lOB-lOB-lOB-lOB-lOB-lOB-lOB-lOB-lOB-lOB-lOB-lOB-lOB-lOB-lOB-lOB-lOB-lOB-lOB-lOB-lOB-lOB-lOB-lOB-lOB-lOB-lOB-lOB-lOB-lOB-lOB-lOB-lOB-lOB-lOC-lOG-lOzoeCBBBCBBBCBBBCBBBCBBBCBl8kCBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBTCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBnECBBBCBBBCBBBCBBBCBBBCBBBCBBDCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBKCBBBCBBBnglCBCBBBCBBBCBBBCBBBCBBECBBBvyyCDCBBBCBBBgDCCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBn0yCB90yCB10yCBh0yCBn0yCCjxyCBzyyCBpxyCBg6BBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBB-CBl0yCBvjlCBCBBBCBBBt2yCBCBBBCBBBCBBBCBBBCBBBCBBBCBBBCBBBhkzCZCBB9a-5Bd-8rCB-8rCB-8rCB-8rCB-8rCB-8rCB-8rCB-8rCB-8rCB-8rCB-8rCB-8rCB-8rCB-8rCB-8rCB-8rCB-8rCB-8rCB-8rCB-8rCB-8rCB-8rCB-8rCB-8rCB-8rCB-8rCB-8rCB-8rCB-8rCB-8rCB-8rCB-8rCB-8rCB-8rCB-8rCB-8rCB-8rCB-8rCB-8rCB-8rCB-8rCB-8rCB-8rCB-8rCB-8rCB-8rCB-8rCB-8rCB-8rCB-8rCB-8rCB-8rCB-8rCB-8rCB-8rCB-8rCB-8rCB-8rCB-8rCB-8rCB-8rCB-8rCB-8rCB-8rCB-8rCB-8rCB-8rCB-8rCB-8rCB-8rCB-8rCB-8rCB-8rCB-8rCB-8rCB-8rCB-8rCB-8rCB-8rCB-8rCm6TCBB7gBgCBgCBgCBgCBgCBgCBgCBgCBgCBgCBgCBgCBgCBgCBgCBgCBgCBgCBgCBgCBgCBgCBgCBgCBgCBgCH-BB-BB-BB-BB-BB-BB-BB-BB-BB-BB-BB-BB-BB-BB-BB-BB-BB-BB-BB-BB-BB-BB-BB-BB-BB-BmlBwCBwCBwCBwCBwCBwCBwCBwCBwCBwCBwCBwCBwCBwCBwCBwCBwCBwCBwCBwCBwCBwCBwCBwCBwCBwCBwCBwCBwCBwCBwCBwCBwCBwCBwCBwCBwCBwCBwCBwCBvCBvCBvCBvCBvCBvCBvCBvCBvCBvCBvCBvCBvCBvCBvCBvCBvCBvCBvCBvCBvCBvCBvCBvCBvCBvCBvCBvCBvCBvCBvCBvCBvCBvCBvCBvCBvCBvCBvCBvChDwCBwCBwCBwCBwCBwCBwCBwCBwCBwCBwCBwCBwCBwCBwCBwCBwCBwCBwCBwCBwCBwCBwCBwCBwCBwCBwCBwCBwCBwCBwCBwCBwCBwCBwCBwCFvCBvCBvCBvCBvCBvCBvCBvCBvCBvCBvCBvCBvCBvCBvCBvCBvCBvCBvCBvCBvCBvCBvCBvCBvCBvCBvCBvCBvCBvCBvCBvCBvCBvCBvCBvC1DuCBuCBuCBuCBuCBuCBuCBuCBuCBuCBuCCuCBuCBuCBuCBuCBuCBuCBuCBuCBuCBuCBuCBuCBuCBuCCuCBuCBuCBuCBuCBuCBuCCuCBuCCtCBtCBtCBtCBtCBtCBtCBtCBtCBtCBtCCtCBtCBtCBtCBtCBtCBtCBtCBtCBtCBtCBtCBtCBtCBtCCtCBtCBtCBtCBtCBtCBtCCtCBtCk2BgEBgEBgEBgEBgEBgEBgEBgEBgEBgEBgEBgEBgEBgEBgEBgEBgEBgEBgEBgEBgEBgEBgEBgEBgEBgEBgEBgEBgEBgEBgEBgEBgEBgEBgEBgEBgEBgEBgEBgEBgEBgEBgEBgEBgEBgEBgEBgEBgEBgEBgEO-DB-DB-DB-DB-DB-DB-DB-DB-DB-DB-DB-DB-DB-DB-DB-DB-DB-DB-DB-DB-DB-DB-DB-DB-DB-DB-DB-DB-DB-DB-DB-DB-DB-DB-DB-DB-DB-DB-DB-DB-DB-DB-DB-DB-DB-DB-DB-DB-DB-DB-D+CgCBgCBgCBgCBgCBgCBgCBgCBgCBgCBgCBgCBgCBgCBgCBgCBgCBgCBgCBgCBgCBgCL-BB-BB-BB-BB-BB-BB-BB-BB-BB-BB-BB-BB-BB-BB-BB-BB-BB-BB-BB-BB-BB-B74CgCBgCBgCBgCBgCBgCBgCBgCBgCBgCBgCBgCBgCBgCBgCBgCBgCBgCBgCBgCBgCBgCBgCBgCBgCBgCBgCBgCBgCBgCBgCBgCB-BB-BB-BB-BB-BB-BB-BB-BB-BB-BB-BB-BB-BB-BB-BB-BB-BB-BB-BB-BB-BB-BB-BB-BB-BB-BB-BB-BB-BB-BB-BB-BhrVgCBgCBgCBgCBgCBgCBgCBgCBgCBgCBgCBgCBgCBgCBgCBgCBgCBgCBgCBgCBgCBgCBgCBgCBgCBgCBgCBgCBgCBgCBgCBgCB-BB-BB-BB-BB-BB-BB-BB-BB-BB-BB-BB-BB-BB-BB-BB-BB-BB-BB-BB-BB-BB-BB-BB-BB-BB-BB-BB-BB-BB-BB-BB-BhB2BB2BB2BB2BB2BB2BB2BB2BB2BB2BB2BB2BB2BB2BB2BB2BB2BB2BB2BB2BB2BB2BB2BB2BB2BD1BB1BB1BB1BB1BB1BB1BB1BB1BB1BB1BB1BB1BB1BB1BB1BB1BB1BB1BB1BB1BB1BB1BB1BB1BtxekCBkCBkCBkCBkCBkCBkCBkCBkCBkCBkCBkCBkCBkCBkCBkCBkCBkCBkCBkCBkCBkCBkCBkCBkCBkCBkCBkCBkCBkCBkCBkCBkCBkCBjCBjCBjCBjCBjCBjCBjCBjCBjCBjCBjCBjCBjCBjCBjCBjCBjCBjCBjCBjCBjCBjCBjCBjCBjCBjCBjCBjCBjCBjCBjCBjCBjCBjC");
    return this._CASE_ORBIT;
  }
  static _Print = null;
  static get Print() {
    if (!this._Print) this._Print = new UnicodeRangeTable(decodeRanges("hB9CBjBLBCpWBDFBFGBCCCBSBCsMBClBBDxBBDCBC2BBJaBFFBSVBC-FBCvBBD6BBDkDBP6BBDwBBDOBCbBDCCBJBGfBIqCBCgFBCHBDBBDVBCGBCEEBCBDIBDBBDDBJFFBCCBDBDYBDCBCFBFBBDVBCGBCBBCBBCBBDCCBDBFBBDCBEIIBCBCIIBPBLCBCIBCCBCVBCGBCBBCEBDJBCCBCCBDQQBCBDLBIGBCCBCHBDBBDVBCGBCBBCEBDIBDBBDCBICBFBBCEBDRBLBBCFBECBCDBEBBCCCBEEBEEBBBELBFEBECBCDBDHHPUBGMBCCBCWBCPBDIBCCBCDBIBBCCBCBBDDBDJBIVBCCBCWBCJBCEBDIBCCBCDBIBBGCBCDBDJBCCBNMBCCBCyBBCCBCFBFPBDZBCCBCRBEXBCIBCDDBFBEFFBEBCCCBGBHJBDCBN5BBFcBmBBBCCCBDBCXBCCCBVBDEBCCCBFBCJBDDBhBnCBCjBBFmBBCjBBCOBCMBmBlGBCGGD4LBCDBDGBCCCBCBDoBBCDBDgBBCDBDGBCCCBCBDOBC4BBCDBDiCBDfBEZBH1CBDFBD-TBCbBE4CBIVBKXBKTBNMBCCBCBBN9CBDJBHJBHNBCKBH4CBIqBBGlCBLeBCLBFLBFEEBoBBDEBMrBBFZBHKBE9BBDgCBCcBDKBHJBHNBDtBBDLBVsCBClFBJ7BBEOBE9BBGqBBDKBJqBBG1QBDFBDlBBDFBDHBCGCBdBD0BBCOBCNBDFBCSBDCBCIBSXBJuBBSBBDaBCMBEhBBPgBBQrEBF5UBXKBWz4BBD9LBGsBBCGGD3BBIBBPXBKGBCGBCGBCGBCGBCGBCGBCGBC9DBjBZBC4CBN1GBbPBC+BBC1CBDmDBGqBBC9CBC1CBKvBBCszcBE2BBK7KBV3FBJ8GBV7BBEJBH3BBJlCBJLBHzDBMdBEtCBCKBFgBBC2BBKNBDJBDmDBZbBLFBDFBDFBKGBCGBC7BBF9DBDJBHj9KBNWBFwBBloItLBDpDBnBGBNEBGZBCEBCCCBCCBCCBoUBhBpBBHyBBCSBCDBFEBCmEBF9FBEFBDFBDFBDCBEGBCGBOBBDLBCZBCSBCBBCOBDNBjB6DBGCBFsBBE3CBCMBEwBwBBsBBjEcBEwBBQbBFjBBKdBGqBBGdBCkBBFNBrB9EBDJBHjBBFjBBFnBBJzBBMLBCOBCGBCBBCKBCOBCGBCBBEzBBN2JBKVBLHBZFBCpBBCIBmCFBDCCBqBBCBBEDDBVBCnCBJIBxBSBCBBGgBBEaBGaBnB3BBFTBDxBBCBBGHBCCBCcBDCBFJBIIBI-BBhBmBBFLBK1BBEcBDaBGZBIDBNGBxCoCB4ByBBOyBBItBBJJBHlBBEcBJBBxGeBCpBBCCBDBBRFBJIBiBtBBJpBBXZBnBbBVWBKtCBFjBBK9BBCEBOYBIJBH0BBCRBJmBBK-CBCTBMRBCuBB-BGBCCCBCBCOBCKBH6BBGJBHDBCHBDBBDVBCGBCBBCEBCJBDBBDCBDHHGGBDGBEEBMJBCDDClBBCJBCDDCDBCJBCBBJBBe7CBCEBfnCBJJBnF1BBDlBBjBkCBMJBHMBU5BBHJBHTBdaBDOBFWB6F7BBlDyCBNHBDDDBGBCBBCdBCBBDLBKJBnCHBDtBBDKBcnCBJyCBOoCBIJB3CHB5ChBBPJBHIBCsBBCNBLcBEfBDVBCNBqCGBCBBCrBBECCBCCBHBJJBHFBCBBCkBBCBBCFBIJBHrBBFJB3HYBIQBCoBBEcB2CQQBwBBO6cBnDuDBCEBMjGBtyCiDBOvhBBRVBL68DBGmSB61G5BBn2B4RBIeBCJBFwCBCJBHdBDFBLlCBLJBCGBCUBGSBxN5BBnG6CBGYBDYBtBqCBF4BBIQBhCEBMGBK1mHBqBfBiDyDB+vIDBCGBCBBCiJBQeeBBBDPPBCBJrMBloCqDBGMBEIBIJBDDBh7D8HBEzNBHWBQQBQtBBDWBKzDB9B1HBLmBBDpCBJvDBWlCB7DTBNTBN2CBKYBoE0CBCmCBCBBDDDBDDBCBCLBCCCBFBCgCBCDBDHBCGBCbBCDBCEBCEEBFBCzKBDjJBD9VBQEBCOBxiBeBHFB2GGBCQBDGBCBBCEBG9BBiBxDxDBrBBENBDJBFBBhKeBS5BBGxOxOBoBB3GqBBFhGhGBdBCVBJBBhHGBCDBCBBCOBCkGBDPBqBrCBFJBFBByYjCBtC8BBjGDBCaBCBBCDDCJBCDBCCCHFFCECBBBCBBCDDCICBCCDDBCGBCDBCDBCCCBIBCQBGCBCEBCQB1BBBvIrBBFjDBNOBDOBCOBCkBBLtFB5BcBOrBBFIBIBBPFB7E4eBEQBEMBE5GBHLBFQQBKBF3BBJJBHnBBJdBDLBFBBPIBoB3KBJNBDMBEKBE4BBCFFBOBDLBFJBIyEBCmDBmgB-2pBBhB9oEBDt0FBDwpHBQtTBjtC9QBjvBq6EBGppIBnkzVvHB", false));
    return this._Print;
  }
  static CATEGORIES = new LazyMap({
    C: () => new UnicodeRangeTable(decodeRanges("AfBgDgBBOrWrWBHHBCBICCVuMuMnBBBzBBBE4B4BBGBcDBHQBXhGhGxBBB8BBBmDNB8BBByBBBQddBCCMEBhBGBsCiFiFJBBDBBXIICCBFBBKBBDBBFHBCDBDGGBaaBEEHDBDBBXIIDGDBCCGDBDBBECBCGBFCCBFBSJBEKKEXXIDDGBBLIEBCCBNBFBBNGBIEEJBBDBBXIIDGGBKKBDDBEEBFBEDBDGGBTTBIBDHHBBBEFFBBBDCCDCBDCBECBNDBGCBEFFBCCBEBCNBWEBOEEYRRBKKEFFBFBDEEDBBFBBLGBXEEYLLGBBKEEFGBDEBEFFBLLELBOEE0BEEHDBRBBbEETCBZKKCBBICBCDBHCCJFBLBBELB7BDBekBBDCCGZZCYYBGGCIILBBFfBpClBlBBCBoBlBlBQOOBjBBnGCCBDBCBB6LFFBIICFFBqBqBFBBiBFFBIICFFBQQ6BFFBkCkCBhBhBBBBbFB3CBBHBB+UCB6CGBXIBZIBVLBOEEDLB-CBBLFBLFBPMMBEB6CGBsBEBnCJBgBNNBCBNDBCCBrBBBGKBtBDBbFBMCB-BBBiCeeBMMBEBLFBPBBvBBBNTBuCnFnFBGB9BCBQCB-BEBsBBBMHBsBEB3QBBHBBnBBBHBBJGCgBBB2BQQPBBHUUBEEKMMBDBbEByBPBDBBcOOBBBjBNBiBOBtEDB7UVBMUB14BBB-LEBuBCCBDBCBB5BGBDNBZIBI4BI-DhBBb6C6CBKB3GZBxC3C3CBoDoDBDBsB-C-C3CIBxBuzcuzcBBB4BIB9KTB5FHB+GTB9BCBLFB5BHBnCHBNFB1DKBfCBvCMMBCBiB4B4BBHBPBBLBBoDXBdJBHBBHBBHIBIII9BDB-DBBLFBl9KLBYDByBjoIBvLBBrDlBBILBGEBbGGCGDrUfBrBFB0BUUFDBGoEoEBCB-FCBHBBHBBHBBECBIIIBLBDBBNbbUDDQBBPhBB8DEBEDBuBCB5COOBBBCuBBvBhEBeCByBOBdDBlBIBfEBsBEBfmBmBBCBPpBB-EBBLFBlBDBlBDBpBHB1BKBNQQIDDMQQIDDBBB1BLB4JIBXJBJXBHrBrBKkCBHBBCtBtBDCBCBBYpCpCBGBKvBBUDDBDBiBCBcEBclBB5BDBVBBzBDDBDBJEEeBBEDBLGBKGBhCfBoBDBNIB3BCBeBBcEBbGBFLBIvCBqC2BB0BMB0BGBvBHBLFBnBCBeHBDvGBgBrBrBEBBDPBHHBKgBBvBHBrBVBblBBdTBYIBvCDBlBIB-BGGBLBaGBLFB2BTTBGBoBIBhDVVBJBTwBwBB8BBICCFQQMFB8BEBLFBFJJBDDBXXIDDGLLBDDBEEBCCBEBCEBIBBICBGKBLCCBCCnBLLCBBCFFLDDBGBDcB9CGGBcBpCHBLlFB3BBBnBhBBmCKBLFBOSB7BFBLFBVbBcBBQDBY4FB9BjDB0CLBJBBCBBJDDfDDBNNBHBLlCBJBBvBBBMaBpCHB0CMBqCGBL1CBJ3CBjBNBLFBKuBuBPJBeCBhBBBXPPBnCBIDDtBCBCDDKHBLFBHDDmBDDHGBLFBtBDBL1HBaGBSqBqBBBBe0CBCOBzBMB8clDBwDGGBJBlGryCBkDMBxhBPBXJB88DEBoS41GB7Bl2BB6RGBgBLLBCByCLLBEBfBBHJBnCJBLIIWEBUvNB7BlGB8CEBaBBarBBsCDB6BGBS-BBGKBIIB3mHoBBhBgDB0D8vIBFIIDkJkJBNBCcBEBBCNBFHBtMjoCBsDEBOCBKGBLBBF-6DB+HCB1NFBYOBSOBvBBBYIB1D7BB3HJBoBBBrCHBxDUBnC5DBVLBVLB4CIBamEB2CoCoCDBBCBBDBBFNNCIIiCFFBJJIddFGGCCBI1K1KBlJlJB-V-VBNBGQQBuiBBgBFBH0GBISSBIIDGGBDB-BgBBCvDBuBCBPBBLDBD-JBgBQB7BEBCvOBrB1GBsBDBC-FBgBXXBGBD-GBIFFDQQmGBBRoBBtCDBLDBDwYBlCrCB+BhGBFccDCCBCCLFFCCCBEBCDBCECEDDCBBCICDCCBFFIKFCLLSEBEGGSzBBDtIBtBDBlDLBQBBQQQmBJBvF3BBeMBtBDBKGBDNBH5EB6eCBSCBOCB7GFBNDBCOBNDB5BHBLFBpBHBfBBNDBDNBKmBB5KHBPBBOCBMCB6BCCBCBRBBNDBLGB0EoDoDBjgBBh3pBfB-oEBBv0FBBypHOBvThtCB-QhvBBs6EEBrpIlkzVBxHvw-FB", false)),
    Cc: () => new UnicodeRangeTable(decodeRanges("AfgDgB", true)),
    Cf: () => new UnicodeRangeTable(decodeRanges("tFzqBzqBBEBXhGhGyBhMhMBxCxCs5D9-B9-BBDBbEByBEBCJBw03B6H6HBBBimEQQj7IPBhjiBDBwmFHBn0rYffB+CB", false)),
    Cn: () => new UnicodeRangeTable(decodeRanges("4bBBHDBICCVuMuMnBBBzBBBE4B4BBGBcDBHKBvI9B9BBmDmDBMB8BBByBBBQddBCCMEBjBEBuHJJBDDBXXICCBBBFBBKBBDBBFHBCDBDGGBaaBEEHDBDBBXIIDGDBCCGDBDBBECBCGBFCCBFBSJBEKKEXXIDDGBBLIEBCCBNBFBBNGBIEEJBBDBBXIIDGGBKKBDDBEEBFBEDBDGGBTTBIBDHHBBBEFFBBBDCCDCBDCBECBNDBGCBEFFBCCBEBCNBWEBOEEYRRBKKEFFBFBDEEDBBFBBLGBXEEYLLGBBKEEFGBDEBEFFBLLELBOEE0BEEHDBRBBbEETCBZKKCBBICBCDBHCCJFBLBBELB7BDBekBBDCCGZZCYYBGGCIILBBFfBpClBlBBCBoBlBlBQOOBjBBnGCCBDBCBB6LFFBIICFFBqBqBFBBiBFFBIICFFBQQ6BFFBkCkCBhBhBBBBbFB3CBBHBB+UCB6CGBXIBZIBVLBOEEDLB-CBBLFBLFBbFB6CGBsBEBnCJBgBNNBCBNDBCCBrBBBGKBtBDBbFBMCB-BBBiCeeBMMBEBLFBPBBvBBBNTBuCnFnFBGB9BCBQCB-BEBsBBBMHBsBEB3QBBHBBnBBBHBBJGCgBBB2BQQPBBHUUBEEKmDmDNBBcOOBBBjBNBiBOBtEDB7UVBMUB14BBB-LEBuBCCBDBCBB5BGBDNBZIBI4BI-DhBBb6C6CBKB3GZBxC3C3CBoDoDBDBsB-C-C3CIBxBuzcuzcBBB4BIB9KTB5FHB+GTB9BCBLFB5BHBnCHBNFB1DKBfCBvCMMBCBiB4B4BBHBPBBLBBoDXBdJBHBBHBBHIBIII9BDB-DBBLFBl9KLBYDByBDBvzIBBrDlBBILBGEBbGGCGDrUfBrBFB0BUUFDBGoEoEBCC-FCBHBBHBBHBBECBIIIBIBGBBNbbUDDQBBPhBB8DEBEDBuBCB5COOBBBCuBBvBhEBeCByBOBdDBlBIBfEBsBEBfmBmBBCBPpBB-EBBLFBlBDBlBDBpBHB1BKBNQQIDDMQQIDDBBB1BLB4JIBXJBJXBHrBrBKkCBHBBCtBtBDCBCBBYpCpCBGBKvBBUDDBDBiBCBcEBclBB5BDBVBBzBDDBDBJEEeBBEDBLGBKGBhCfBoBDBNIB3BCBeBBcEBbGBFLBIvCBqC2BB0BMB0BGBvBHBLFBnBCBeHBDvGBgBrBrBEBBDPBHHBKgBBvBHBrBVBblBBdTBYIBvCDBlBIBlCJBCBBaGBLFB2BTTBGBoBIBhDVVBJBTwBwBB8BBICCFQQMFB8BEBLFBFJJBDDBXXIDDGLLBDDBEEBCCBEBCEBIBBICBGKBLCCBCCnBLLCBBCFFLDDBGBDcB9CGGBcBpCHBLlFB3BBBnBhBBmCKBLFBOSB7BFBLFBVbBcBBQDBY4FB9BjDB0CLBJBBCBBJDDfDDBNNBHBLlCBJBBvBBBMaBpCHB0CMBqCGBL1CBJ3CBjBNBLFBKuBuBPJBeCBhBBBXPPBnCBIDDtBCBCDDKHBLFBHDDmBDDHGBLFBtBDBL1HBaGBSqBqBBBBe0CBCOBzBMB8clDBwDGGBJBlGryCBkDMB3iBJB88DEBoS41GB7Bl2BB6RGBgBLLBCByCLLBEBfBBHJBnCJBLIIWEBUvNB7BlGB8CEBaBBarBBsCDB6BGBS-BBGKBIIB3mHoBBhBgDB0D8vIBFIIDkJkJBNBCcBEBBCNBFHBtMjoCBsDEBOCBKGBLBBJ76DB+HCB1NFBYOBSOBvBBBYIB1D7BB3HJBoBBBjGUBnC5DBVLBVLB4CIBamEB2CoCoCDBBCBBDBBFNNCIIiCFFBJJIddFGGCCBI1K1KBlJlJB-V-VBNBGQQBuiBBgBFBH0GBISSBIIDGGBDB-BgBBCvDBuBCBPBBLDBD-JBgBQB7BEBCvOBrB1GBsBDBC-FBgBXXBGBD-GBIFFDQQmGBBRoBBtCDBLDBDwYBlCrCB+BhGBFccDCCBCCLFFCCCBEBCDBCECEDDCBBCICDCCBFFIKFCLLSEBEGGSzBBDtIBtBDBlDLBQBBQQQmBJBvF3BBeMBtBDBKGBDNBH5EB6eCBSCBOCB7GFBNDBCOBNDB5BHBLFBpBHBfBBNDBDNBKmBB5KHBPBBOCBMCB6BCCBCBRBBNDBLGB0EoDoDBjgBBh3pBfB-oEBBv0FBBypHOBvThtCB-QhvBBs6EEBrpIm8yVBCdBhD-DBxHvw-BB---BBB---BBB", false)),
    Co: () => new UnicodeRangeTable(decodeRanges("gg4B-nGh4hc9--BD9--B", true)),
    Cs: () => new UnicodeRangeTable(decodeRanges("gg2B--B", true)),
    L: () => new UnicodeRangeTable(decodeRanges("hCZBHZBwBLLFGGBVBCeBCpOBFLBPEBICCiEEBCBBDDBCHHCCBCCCBSBCyCBCqEBJlFBClBBDHHBnBBoCaBFDBuBqBBkBBBCiDBCQQBIIBLLBBBDRRCdBe4CBMZZBfBKBBFGGBUBFKKEYYBXBIKBGXBCGBRpBB7B1BBETTIJBQPBFHBDBBDVBCGBCEEBCBERROBBCCBPBBLJJBEBFBBDVBCGBCBBCBBCBBgBDBCUUBBBRIBCCBCVBCGBCBBCEBETTQBBYMMBGBDBBDVBCGBCBBCEBEffBCCBBBQSSCFBECBCDBEBBCCCBEEBEEBBBELBX1B1BBGBCCBCWBCPBEbbBBBCBBDBBfFFBGBCCBCWBCJBCEBEffBBBCBBQBBSIBCCBCoBBDRRGCBJCBZFBGRBEXBCIBCDDBFB7BvBBCBBNGB7BBBCCCBDBCXBCCCBIBCBBKDDBDBCWWBCBhBgCgCBGBCjBBcEB0DqBBVRRBEBFDBEEEBIIBBBFMBNSSBkBBCGGDqBBCsKBCDBDGBCCCBCBDoBBCDBDgBBCDBDGBCCCBCBDOBC4BBCDBDiCBmBPBR1CBDFBErTBDQBCZBGqCBHHBIRBOSBPRBPMBCCBQzBBkBFFkC4CBIEBDhBBCGGBkCBLeByBdBDEBMrBBFZB3BWBK0BBzC+C+CBtBBSHB3BdBOBBLrBBbjBBqBCBLjBBDKBGqBBDCBqBDBCFBCBBEGGB+FBhC1IBDFBDlBBDFBDHBCGCBdBD0BBCGBCEEBBBCGBEDBDFBFMBGCBCGB1DOORMBmDFFDJBCEEBDBHGCBCBCKBDDBGEBF1B1BB8zC8zCBjHBHDBEBBNlBBCGGD3BBIRRBVBKGBCGBCGBCGBCGBCGBCGBCGBxC2O2OBrBrBBDBGBBF1CBHCBC5CBCDBGqBBC9CBSfBxBPBhQ-tGBhCs0VBkCtBBDsIBEPBLBBVuBBReBDlCByBIBDmDBDxCBVQBCCBCDBCWBezBBPxBB-BFBECCBMMBaBLWBacBIuBBdRRBDBCJBLEBCoBBYCBCHBVWBEEEBwBBCEEBDDBDBDCCZCBDKBICBNFBDFBDFBKGBCGBCqBBCNBHyDBej9KBNWBFwBBloItLBDpDBnBGBNEBGCCBIBCMBCEBCCCBCCBCCBqDBiBqLBT-BBD1BBpBLB1DEBCmEBlBZBHZBM4CBEFBDFBDFBDCBkBLBCZBCSBCBBCOBDNBjB6DBmMcBEwBBwBfBOTBCHBHlBBLdBDjBBFHBxB9EBTjBBFjBBFnBBJzBBNKBCOBCGBCBBCKBCOBCGBCBBEzBBN2JBKVBLHBZFBCpBBCIBmCFBDCCBqBBCBBEDDBVBLWBKeBiCSBCBBLVBLZBHZBnB3BBHBBhCQQBCBCCBCcBrBcBEcBkBHBCbBc1BBLVBLSBORBvDoCB4ByBBOyBBOjBBnBbBKWB7HpBBHBBRFB5BcBLJJBUBrBRBvBUBcWBN0BB6BBBDOOBrBBhBYBbjBBeDDJiBBENNBuBBPDBWCCkBRBCYBUBBgCGBCCCBCBCOBCJBIuBBnBHBDBBDVBCGBCBBCEBETTNEBfJBCDDClBBCaaCtBtBBzBBTDBVCBfvBBVBBC5F5FBtBBqBDBlBvBBV8B8BBpBBOoCoCBZBmBGB6FrBB1D-BBgBHBDDDBGBCBBCXBQCC-CHBDmBBRCCdLLBmBBIWWMtBBUTTBnCBoGgBBgBIBCkBBSyByBBcBxDGBCBBClBBWaaBEBCBBCfBPYYBqBBlISBQCCBLBChBB9DwCwCB4cBnHjGBtyCgDBQvhBBSFBa68DBGmSB61GdBj3B4RBIeBSuCBSdBTvBBRDBgBUBGSBxNsBB0G-BBhBYBDYBtBqCBGjCjCBLBhCBBCPPBNNB0mHBqBfBiDyDB+vIDBCGBCBBCiJBQeeBBBDPPBCBJrMBloCqDBGMBEIBIJBn7F0CBCmCBCBBDDDBDDBCBCLBCCCBFBCgCBCDBDHBCGBCbBCDBCEBCEEBFBCzKBDYBCYBCeBCYBCeBCYBCeBCYBCeBCYBCHB15BeBHFBmI9BBzEsBBLGBRiKiKBcBTrBBlPbBlHdBDwGwGBdBCCBCBBCGBDEBKBBhHGBCDBCBBCOBCkGB8BjCBI1lB1lBBCBCaBCBBCDDCJBCDBCCCHFFCECBBBCBBCDDCICBCCDDBCGBCDBCDBCCCBIBCQBGCBCEBCQBlqE-2pBBhB9oEBDt0FBDwpHBQtTBjtC9QBjvBq6EBGppIB", false)),
    LC: () => new UnicodeRangeTable(decodeRanges("hCZBHZB7BLLBVBCeBCiGBCDBFvGBDZBhGDBDBBECBCHHCCBCCCBSBCyCBCqEBJlFBClBBKoBB44ClBBCGGDqBBDCBhV1CBDFBjkCKBGqBBDCBhCrBBgCMBChBBmD1IBDFBDlBBDFBDHBCGCBdBD0BBCGBCEEBBBCGBEDBDFBFMBGCBCGBmIFFDJBCEEBDBHGCBCBCFBFDDBCBGEBF1B1BB8zC8zCB6DBDmDBHDBEBBNlBBCGGzoetBBTbBnEtCBCWBEDBCsCBZBBE2Z2ZBpBBGIBIvCBh6TGBNEBqgBZBHZBmlBvCBhDjBBFjBB1DKBCOBCGBCBBCKBCOBCGBCBBk2ByBBOyBB+CVBLVB74C-BBhrV-BBhBYBDYBtpZ0CBCmCBCBBDDDBDDBCBCLBCCCBFBCgCBCDBDHBCGBCbBCDBCEBCEEBFBCzKBDYBCYBCeBCYBCeBCYBCeBCYBCeBCYBCHB15BJBCTBHFB2uCjCB", false)),
    Ll: () => new UnicodeRangeTable(decodeRanges("hDZB7BqBqBBWBCHBC2BCBQCBuBCDECBBBDCCDEEBFFDEEBBBDDDCCCDCCBCCDEECDDBDDBBBHGDCOCBSCBDDCEEC4BCBFBDDDBCCFICBjCBDZBiGCCEEEBBBTccBhBBCBBECBCWCBDBCGDB0B0BBuBBCgBCK0BCDMCBgDCxBoBBo6CqBBDCB5XFBjkCIBC2D2DBqBBgCMBChBBnD0ECBHBCgDCBHBJFBLHBJHBJFBLHBJHBJNBDHBJHBJHBJEBCBBHEEBBBCBBJDBDBBJHBLCBCBBzIEEBEEcKFDBBJDBF2B2Bs1CvBBCEEBGCFCCBCCBEBGiDCBIICFFNlBBCGG0oesBCUaCoEMCBBBC+BCBGBCCCDICFCCDCCBBBCSCGGGCMCFCCDOCbEE2ZqBBGIBIvCBh6TGBNEBqhBZBumBnBBpEjBB8EKBCOBCGBCBBk4ByBB+DVB75CfBhsVfB8BYBnqZZBbGBCRBbZBbDBCCCBFBCKBbZBbZBbZBbZBbZBbZBbZBbZBbbBdYBCFBbYBCFBbYBCFBbYBCFBbYBCFBC15B15BBIBCTBHFB4vChBB", false)),
    Lm: () => new UnicodeRangeTable(decodeRanges("wVRBFLBPEBICCmEGG-OnHnHlFBBuIBBFgBgBKEEhFoFoF1mBgEgE2R72B72BsDkTkTxOFBvF+BBOjBjBBjBByVOORMBg-CBByHgGgG2OsBsBBDBGiDiDB+C+CBBB34bjnBjnBBEBvIzDzDdBB6DIBxCYYpDDBEBB2OXXqEtDtDWBBoDDBKngVngVuBBBh-BFBCpBBCIB0sBhBhB2K04D04DnrTDB9PCBpBBBnRMBhCBBCPPB9-P9-PBCBCGBCBByhM9BBqGGBud0Q0QsSAB", false)),
    Lo: () => new UnicodeRangeTable(decodeRanges("qFQQhIFFBCBxGBB7ZaBFDBuBfBCJBkBBBCiDBCZZBLLBBBDRRCdBe4CBMZZBfBWVBrBYBIKBGXBCGBRoBB8B1BBETTIJBROBFHBDBBDVBCGBCEEBCBERROBBCCBPBBLJJBEBFBBDVBCGBCBBCBBCBBgBDBCUUBBBRIBCCBCVBCGBCBBCEBETTQBBYMMBGBDBBDVBCGBCBBCEBEffBCCBBBQSSCFBECBCDBEBBCCCBEEBEEBBBELBX1B1BBGBCCBCWBCPBEbbBBBCBBDBBfFFBGBCCBCWBCJBCEBEffBBBCBBQBBSIBCCBCoBBDRRGCBJCBZFBGRBEXBCIBCDDBFB7BvBBCBBNFB8BBBCCCBDBCXBCCCBIBCBBKDDBDBYDBhBgCgCBGBCjBBcEB0DqBBVRRBEBFDBEEEBIIBBBFMBNyDyDBnKBCDBDGBCCCBCBDoBBCDBDgBBCDBDGBCCCBCBDOBC4BBCDBDiCBmBPByDrTBDQBCZBGqCBHHBIRBOSBPRBPMBCCBQzBBpBkCkCBhBBC0BBIEBDhBBCGGBkCBLeByBdBDEBMrBBFZB3BWBK0BBxFuBBSHB3BdBOBBLrBBbjBBqBCBLdByDDBCFBCBBE7hB7hBBCB4-C3BBZWBKGBCGBCGBCGBCGBCGBCGBCGBoR2B2BF1CBJCCB4CBFGGBpBBC9CBSfBxBPBhQ-tGBhC0wUBC2jBBkCnBBJrIBFPBLBBjCyByBBkCBqFoDoDEGBCCBCDBCWBezBBPxBB-BFBECCBMMBaBLWBacBIuBBuBEBDIBLEBCoBBYCBCHBVPBCFBEEEBwBBCEEBDDBDBDCCZBBEKBIPPBEBDFBDFBKGBCGByEiBBej9KBNWBFwBBloItLBDpDBkCCCBIBCMBCEBCCCBCCBCCBqDBiBqLBT-BBD1BBpBLB1DEBCmEBqDJBCsBBDeBEFBDFBDFBDCBkBLBCZBCSBCBBCOBDNBjB6DBmMcBEwBBwBfBOTBCHBHlBBLdBDjBBFHBhEtCBjDnBBJzBB9CzBBN2JBKVBLHB5EFBDCCBqBBCBBEDDBVBLWBKeBiCSBCBBLVBLZBHZBnB3BBHBBhCQQBCBCCBCcBrBcBEcBkBHBCbBc1BBLVBLSBORBvDoCB4FjBBnBDBCxJxJBoBBHBBRCBCBB5BcBLJJBUBrBRBvBUBcWBN0BB6BBBDOOBrBBhBYBbjBBeDDJiBBENNBuBBPDBWCCkBRBCYBUBBgCGBCCCBCBCOBCJBIuBBnBHBDBBDVBCGBCBBCEBETTNEBfJBCDDClBBCaaCtBtBBzBBTDBVCBfvBBVBBC5F5FBtBBqBDBlBvBBV8B8BBpBBOoCoCBZBmBGB6FrBB0GHBDDDBGBCBBCXBQCC-CHBDmBBRCCdLLBmBBIWWMtBBUTTBnCBoGgBBgBIBCkBBSyByBBcBxDGBCBBClBBWaaBEBCBBCfBPYYBnBBCBBlISBQCCBLBChBB9DwCwCB4cBnHjGBtyCgDBQvhBBSFBa68DBGmSB61GdBj3B4RBIeBSuCBSdBTvBB0BUBGSB0NnBB2MqCBGwFwFB0mHBqBfBiDyDBuwIiJBQeeBBBDPPBCBJrMBloCqDBGMBEIBIJBxzI2P2PBrBBiBiKiKBcBTrBBlPaBmHdBDwGwGBdBCCBCBBCGBDEBKiHiHBFBCDBCBBCOBCkGB8pBDBCaBCBBCDDCJBCDBCCCHFFCECBBBCBBCDDCICBCCDDBCGBCDBCDBCCCBIBCQBGCBCEBCQBlqE-2pBBhB9oEBDt0FBDwpHBQtTBjtC9QBjvBq6EBGppIB", false)),
    Lt: () => new UnicodeRangeTable(decodeRanges("lOGDnB2sH2sHBGBJHBJHBNQQwBAB", false)),
    Lu: () => new UnicodeRangeTable(decodeRanges("hCZBmDWBCGBiB2BCDOCDuBCBECEBBCCCBCCBBBDDBCBBCCBEBBCBBCECBCCDCCBCCBBBCCCBEEIJDCMCDQCDDDCCBC4BCIBBCBBDCCBCBCGCiJCCEJJHCCBBBCCCBCCBPBCIBkBDDBBBEWCGDDCBBDyBBxBgBCK2BCBMCD+CCDlBBq6ClBBCGGzW1CB0kCHHBpBBDCBhK0ECKgDCKHBJFBLHBJHBJFBMGCJHBpCDBNDBNDBNEBMDBnIFFECBDCBDEEBDBHGCBCBDDBLBBG+B+B9zCvBBxBCCBBBDGCBCBCDDJCBCgDCJCCFuqeuqeCqBCUaCoEMCE8BCLECBICFCCDCCEUCBDBCEBCOCBCBCCCBQCZs5Vs5VBYBmmBnBBpEjBB9EKBCOBCGBCBBr3ByBB+EVB75CfBhsVfBhCYBoqZZBbZBbZBbCCBGDBDDBCBCHBbZBbBBCDBDHBCGBcBBCDBCEBCEEBFBcZBbZBbZBbZBbZBbZBfYBiBYBiBYBiBYBiBYBiB2pE2pEBgBB", false)),
    M: () => new UnicodeRangeTable(decodeRanges("gYvDB0IGBoIsBBCCCBCCBCCpCKBxBUBRmDmDBFBDFBDBBCDBkBffBZB8CKB7BIBKZZBCBCIBCCBCEBsBCB8BIBrBXBCgBB3BCBCRBCGBLBBeCB5BCCBFBDBBDCBKLLBbbDCB5BCCBDBFBBDCBEffBEEMCB5BCCBGBCCBCCBVBBXFBCCB5BCCBFBDBBDCBICBLBBf8B8BBDBECBCDBKpBpBBDB4BCCBFBCCBCDBIBBMBBeCB5BCCBFBCCBCDBIBBMBBQNNBCB4BBBCGBCCBCDBKLLBeeBBBnCFFBEBCCCBGBTBB+BDDBFBNHBjDDDBHBMGBqCBBcECFBByBTBCBBGKBCjBBKlDlDBSBYDBFCBCCBDGBEDBOLBCLLBCBgWCBzdDBdCBeBBfBBhCfBKuBuBBBBC2D2DBjBjB3DLBFLB8GEB6BJBCcBDxBxBBsBBDLBVEBwBQBnBIBNCBfMB5BNBxBTB5ECBCUBFHHDCBnG-BBxWgBB--CCBuEhDhDBeBrRFBqDBB1udDBCJBhBBBxCBBxIEEFYYBDBF0C0CBzBzBBQBbRBOnBnBBGBaMBtBDBwBNBlBkCkCBMBNJJBuBuBBBBzBCCBBBDBBGBBCqBqBBDBGBBtHHBCBBx5TiXiXBOBRPBuejHjH2EEBn0BCBCBBGDBpBCBFmFmFB+R+RBCBiCEB+JBBuCFBnCKByBDB7DCB2BOBqBDDBLLBCBuBKBI+B+BBBBlBNBRBBtBNNBBBxBNBJDBCBB9CLBHDD+ELBWDB4BBBCGBDBBDCBKLLBDDBFBEEBkCIBCDDCDBCEBCPPBzCzCBQBYyCyCBSBsHGBDIBcBBzCQBrDMBmDOBhIOB2HFBCBBDDBCCCBuEuEBFBDGBEddBIBpBGBCDBJKKBJBvBPBnGHBoGHBCHBzCVBCNB7DFBECCBCCBFBCjCjCBDBCBBCEB8KDBKBBCxBxBBFBEEBYmnFmnFHOBpmLRBhuCEB8BGB5gBCCB1BBIDByCMMBslTslTBizEizEBsBBDWB-QEBEFBJHBDGBfDB1ECB89B2BBFxBBJPPXEBCOBxqBGBCQBDGBCBBCEBlDhFhFBFB4L+B+BBCB9PDB-HBB0HDDIBBG7O7OBFBuDGB29lYvHB", false)),
    Mc: () => new UnicodeRangeTable(decodeRanges("joC4B4BDCBJDBCBBzBBB7BCBHBBDBBLsBsB7BCBjC7B7BBBBJCCB2B2BB7B7BCHHBDDBLLnDBBCBBECBCCBLqBqBBBB+BDB+BBB7BCCBDBDBBCBBKBBdPPB7B7BBBBGCBCCBLrBrBBsCsCBBBHHBTBBrKBBgCsFsFBFFHDDBaaBLLBBBDGBWBBDFBDLLBBB5zBffiEIIBGBCBB7KDBDCBFBBCFBhHBB7BCCKCCBJJBEByExBxBGCCBDBCBB+BffFBBD9B9BDCBCEEBxBxBBGBJBBsFWW35EBB0-dBBD5C5CBzBzBBOBvEBBwBxBxBBFFBDDBBBvDBBDBBZuBuBCuDuDDBBGuHuHBCCBCCBCC0gZCCgEuBuBBBBFBB0DZZB8B8BxBCBKBBO+C+CBBBEBBCrFrFBBBgBBB7BBBCDBDBBDCBKLLB1C1CBBBIDDCDBCBBCmDmDBBBJBBErDrDBBBHCCBCBDuHuHBBBHDBDyDyDBBBJBBCuDuDCBBHoDoDCBBFmImIBBBK4H4HBEBCBBFDDCvEvEBBBJDBF1C1CeBB-BqGqGECCoGPPrDIID2G2GBDBFBBC-K-KBNNxBBBJBBCpvQpvQBBBlxD2BBpDBB0rYBBHFB", false)),
    Me: () => new UnicodeRangeTable(decodeRanges("okBBB1xF-wB-wBBCBCCBsshBCB", false)),
    Mn: () => new UnicodeRangeTable(decodeRanges("gYvDB0IEBqIsBBCCCBCCBCCpCKBxBUBRmDmDBFBDFBDBBCDBkBffBZB8CKB7BIBKZZBCBCIBCCBCEBsBCB8BIBrBXBCfB4BCCFHBFEEBFBLBBe7B7BFDBJVVBbbDBB6BFFBFFBDDBBBEffBEEMBB6BFFBDBCBBFVVBXXBEBC7B7BDCCBCBJIIBMMBff+BNNzBEE4BCCBBBGCBCDBIBBMBBe7B7BDHHGBBVBBdBB6BBBFDBJVVBeepCIIBBBC7C7CDGBNHBjDDDBHBMGBqCBBcEC4BNBCEBCBBGKBCjBBKnDnDBCBCFBCBBDBBaBBFCBRDBODDBHHQgWgWBBBzdCBeBBfBBfBBhCBBCGBJDDBJBKuBuBBBBC2D2DBjBjB3DCBFBBKHHBBB8GBBD7B7BCGBCCCDHBHJBDxBxBBMBCeBDLBVDBxBCCBDBCGGpBIBNBBhBDBDBBCCB5BCCBEECCB7BHBDBB5ECBCMBCGBFHHEBBnG-BBxWMBFEEBKB--CCBuEhDhDBeBrRDBsDBB1udFFBIBhBBBxCBBxIEEFaaBGG4EBBbRBOnBnBBGBaKBvBCBxBDDBCBDBBoBkCkCBEBDBBDBBNJJwB0B0BCCBDBBGBBCrBrBBJJvHDDFx5Tx5TiXPBRPBuejHjH2EEBn0BCBCBBGDBpBCBFmFmFB+R+RBCBiCEB+JBBuCFBnCKByBDB8D3B3BBNBqBDDBLLBBByBDBDBBI+B+BBBBlBEBCHB-BNNB1B1BBHBLDBDgDgDBBBDCCBHHD+E+EEHBWBB6BBBEmBmBBFBEEBnCFBOECPBB2CHBDCBCYY1CFBCFFBCCBvHvHBCBHBBCBBcBB2CHBDCCBrDrDCDDBEBCmDmDCDDBCBCEBkIIBCBBhIBBCFFxEDBDBBFhBhBBIBpBFBDDBJKKBEBDCBvBMBCBBnGCCBBBCqGqGBFBCFBCzCzCBUBDGBCBBCBB7DFBECCBCCBFBCpCpCBEEC8K8KBMMB1B1BBDBGCCYmnFmnFHOBpmLLBECBhuCEB8BGB5gBgCgCBCByC5lT5lTBizEizEBsBBDWBhRCBSHBDGBfDB1ECB89B2BBFxBBJPPXEBCOBxqBGBCQBDGBCBBCEBlDhFhFBFB4L+B+BBCB9PDB-HBB0HDDIBBG7O7OBFBuDGB29lYvHB", false)),
    N: () => new UnicodeRangeTable(decodeRanges("wBJB5DBBGDDBBBitBJBnEJBnGJB9MJB3DJBFFBtDJB3DJB3DJBDFBvDMB0DJBJGBoDJBpDGBISBuDJBhDJB3DJBnCTBtIJBnCJBwWTBybCBwHJBHJBXJBtJJBhEKBmFJBHJB3FJB3CJBnEJBHJB3gBEEBEBHJBnGyBBDEB3W7BBvCVB3TdBqrBqYqYaIBPCB4KDBrEJBfHBCOBhBJBoBOBh7cJB9FJBhKFB7EJBnBJBnGJBXJB3CJB3MJB34UJBuPsBBN4BBSBB2KaBlBDBeJJnEEBrGJBvdHBaGBoBIBsCEBXFBhFBBDPBDtBBhCIB1BBBfCBsCEBpDHBZHBqBGBrKFBxBJBHJB3IeB-EJBrBDBxDGBnEdBhEJB9BJBxEJBITB8HJB3KJB3DJB3LJBnDJBHTBtCLBlNSB+CJB3UJB3CcBkHJBnCJB3BJBnLJBnDUBshBuDBimPJBnpCJB3CJBnEJBCGBvQJBnIWB+KCB6nXJBnuBTBNTBtDYB2iBxBBhqCJBnNJB3PJB4HJBtWIBhEJB4Y6BBCCBCDBtCsBBCOBjeMBk3CJB", false)),
    Nd: () => new UnicodeRangeTable(decodeRanges("wBJnxBJnEJnGJ9MJ3DJ3DJ3DJ3DJ3DJ3DJ3DJ3DJ3DJhDJ3DJnCJ3IJnCJn6BJnBJtJJhEJnFJHJ3FJ3CJnEJHJnuiBJnVJnBJnGJXJ3CJ3MJ34UJnsBJnkCJHJ9YJhEJ9BJxEJ3IJ3KJ3DJ3LJnDJHTtCJnNJnDJ3UJ3CJ3HJnCJ3BJnLJ3uQJnpCJ3CJnEJ3QJ37XJ12CxBhqCJnNJ3PJ4HJ2aJ30EJ", true)),
    Nl: () => new UnicodeRangeTable(decodeRanges("u3FCBwzCiBBDDB-zDaaBHBPCBs1dJBxyW0BBtOJJnEEBrhIuDBm8SCB", false)),
    No: () => new UnicodeRangeTable(decodeRanges("yFBBGDDBBB2pCFB5LFB5DCBmEGB6GGBSIByNJB2hBTB0jBJBhP20B20BEFBHJBnGPBqB3W3WB6BBvCVB3TdBqrB1kB1kBBCBrEJBfHBCOBhBJBoBOBxrdFBymWsBBiCDBSBB2KaBlBDB1pBHBaGBoBIBsCEBXFBhFBBDPBDtBBhCIB1BBBfCBsCEBpDHBZHBqBGBrKFBhLeB-EJBrBDBxDGBnETB8LTBmqBBBvNIBobSB0aUBn8SGB-YWBqhZTBNTBtDYBvqFIBid6BBCCBCDBtCsBBCOBjeMB", false)),
    P: () => new UnicodeRangeTable(decodeRanges("hBCBCFBCDBLBBEBBbCBCccCkBkBGEELBBEEE-VJJzOFBqBBB0BCCDDDtBBBVBBCBBOCCBBBrCDBnDsBsBBMBqHCB3BOBgBmImIBLLtE5D5D6DnMnMNwLwL7CLLBpFpFBNBCmBmBBCBoCrCrCBDBFBBwDFBsFlTlTBHB4EuTuTtBBBvCCBoCBB+ECBCCBmBKB6JBB5GBBhEGBCFBhFBBLGBdCB9DDB8BEB-BBBhCHBM9Z9ZBWBJTBCMBCLBfBBPBB6TDBeBB+hBNBwCBBgBJB0MVBgCDBhBBB8XDBCBBxDwEwEBtBBCfBDLBkNCBFJBDLBRNNjD7C7CjgdBBuICBkDLL0DFB9LDB3CBBpBCBCyByBBwBwBiDMBRBB9DDB-DBBRBB6HzqUzqUBxGxGBIBXiBBCNBCFFCBB2ECBCFBCDBLBBEBBbCBCccCCCBFB7MCB9UxBxB-MoXoXoGgBgBxIIBnBxDxDBFBjCGB6CDByO-J-JjBlElEBDBtBDB+FGBuDBBCDB-DDBxBBBwCDBFOOCCB5CFBsDrJrJBCCBzDzDBDBLBBCpDpD7HWBqDCBdMBtCjEjEBBB9HpIpIBBB8E9C9CBGB0CCBCEB+CJB4GgDgDBDBrBBBmUBBrCMBwFxjBxjBBDB97CBB8zOBBmEiCiCBDBJpRpRBBBoJDBoK9lT9lTovHEB07C-a-aBAB", false)),
    Pc: () => new UnicodeRangeTable(decodeRanges("-Cg-Hg-HBUU-u3BBBZCBwHAB", false)),
    Pd: () => new UnicodeRangeTable(decodeRanges("tB9qB9qB0BiyDiyDmgBqgCqgCBEBiwDDDgBBBFdd-NUUwDxszBxszBBmBmBLqFqFhzD-J-J", false)),
    Pe: () => new UnicodeRangeTable(decodeRanges("pB0B0BgB+1D+1DC-6B-6BqtC4B4BQ7T7TCff-hBMCxChBhBCGC1MUChCCCiBmhBmhBCECtBGCtNICEGCDBB-ozB6G6GeOCESSCCCrF0B0BgBGD", false)),
    Pf: () => new UnicodeRangeTable(decodeRanges("7F+6H+6HEddpuDCCFDDQEE", false)),
    Pi: () => new UnicodeRangeTable(decodeRanges("rFt7Ht7HDBBDaapuDCCFDDQEE", false)),
    Po: () => new UnicodeRangeTable(decodeRanges("hBCBCCBDECBLLBEEBcclCGGPBBI-V-VJzOzOBEBqB3B3BDDDtBBBVBBCBBOCCBBBrCDBnDsBsBBMBqHCB3BOBgBmImIBLLtE5D5D6DnMnMNwLwL7CLLBpFpFBNBCxDxDrCEBFBBwDFBsFlTlTBHBmY9D9DBBBoCBB+ECBCCBmBFBCDB6JBB5GBBhEGBCFBhFBBLGBdCB9DDB8BEB-BBBhCHBMjajaBJJBGBJIBDDBDCBEKBCCCBIB7kDDBCBBxDwEwEBFFBBBDDDBHBCBBCDDBLLBDBCJBDDBCCCBLBDCBtNCB6B+F+FjgdBBuICBkDLL0DFB9LDB3CBBpBCBCyByBBwBwBiDMBRBB9DDB-DBBRBB6HlxUlxUBFBDXXVBBDDBECBCDBICBHCCB2E2EBBBCCBDECBLLBEEBcclBDDB7M7MBBB9UxBxB-MoXoXoGgBgBxIIBnBxDxDBFBjCGB6CDB0ZlElEBDBtBDB+FGBuDBBCDB-DDBxBBBwCDBFOOCCB5CFBsDrJrJBCCBzDzDBDBLBBCpDpD7HWBqDCBdMBtCjEjEBBB9HpIpIBBB8E9C9CBGB0CCBCEB+CJB4GgDgDBDBrBBBmUBBrCMBwFxjBxjBBDB97CBB8zOBBmEiCiCBDBJpRpRBBBoJDBoK9lT9lTovHEB07C-a-aBAB", false)),
    Ps: () => new UnicodeRangeTable(decodeRanges("oBzBzBgB-1D-1DC-6B-6B-rCEEnB4B4BQ7T7TCff-hBMCxChBhBCGC1MUChCCCiBmhBmhBCECaTTCECtNICEGCDipzBipzB4GeeCMCESSCCCrFzBzBgBEEDAB", false)),
    S: () => new UnicodeRangeTable(decodeRanges("kBHHRCBgBCCcCCkBEBCBBDCCBCBDEEfgBgBrODBNNBGGBCCCBPB2DPPBxDxDsErIrIBBB3DCBDDDBvGvGLUUB4H4HIBBpEqLqLBHHB2H2H-DjEjEBGBlEwGwGqBmGmGiGCBQCCBBBDFBVECmEHBCFBCBBGDBmGBBxXJB0WuLuLlL+E+EBgBBiLJBKIBhiBCCBBBMCBOCBOCBOBBmCOOoBCBOCBUhBB-BBBCDBCBBLCCBBBGFBCECFMMBFFBDBGDBC7B7BBFFB2LBFcBD+HBXKByCtCBXnTBtBwBBDeBLyMBX+BBFfBD1LBDpEBmHFBmLBBvBZBC4CBN1GBbPBFOOBNNWBBHBB8CBB0HBBFJBhBlBBKRRBdBMdBJQQBeBLmBBQ-JBhuG-BBx0V2BB6RWBKBBoDBB+EDBLDB+RCBiHPPB+9T+9TpEgBBuLPBhCBB3BHBtBDBjDCCBBBD7E7EHRRBBBgBCCcCCiEGBCGBOBB6JIB6BQBDCBCMBEwBwBBrBB7zBBBwSmWmWBiKiKBGBnjC2kC2kCBbBr6SDBG3qU3qUk7DvHBLCBEzNBHWBQQBgDzDB9B1HBLmBBD7BBGCBXBBIdBF8BBWhCBE7F7FB1CBrbaagBaagBaagBaagBaa9B-PB4BDBzBHBCNBCBBp2BwNwNttCEE+DiOiOBvIvIBqBBFjDBNOBDOBCOBCkBBYgFB5BcBOrBBFIBIBBPFB7E4eBEQBEMBE5GBHLBFQQBKBF3BBJJBHnBBJdBDLBFBBPIBoB3KBJNBDMBEKBE4BBCFFBOBDLBFJBIyEBC7CBLAB", false)),
    Sc: () => new UnicodeRangeTable(decodeRanges("kB+D+DBCBqnB8D8DzPBBzPBBI2H2HoImSmS8sClmClmCBgBB37hBkuVkuVtD7E7E8GBBEBB3-HDB-4wBxtCxtC", false)),
    Sk: () => new UnicodeRangeTable(decodeRanges("+CCCoCHHFEEqQDBNNBGGBCCCBPB2DPPBjoBjoB15FCCBBBMCBOCBOCBOBB9kEBBkzdWBKBBoDBBxePPBniUniUBPB8bCCjF4g9B4g9BBDB", false)),
    Sm: () => new UnicodeRangeTable(decodeRanges("rBRRBBB+BCCuBFFmBgBgB-XwQwQBBB8xGOOoBCBOCBsEoBoBBDBHlClCBDBGBBFGDIgBgBBDDCgBgBBqIBhBBB7CffBXBpBFB2OKK3BHBwDxKxKBDBDeBLPBhIiEBX+BBFfBDhIBxBUBDFB9+zB5Z5ZCCBlFRRBBB+BCCkEHHBCBitDBBhrwBx+Bx+BagBgBagBgBagBgBagBgBat5Ft5FB-uC-uCBHB", false)),
    So: () => new UnicodeRangeTable(decodeRanges("mFDDFCCyerIrIBgEgEBvGvGLUUB4H4HkQ2L2LjEFBClElEwGqBqBoMCBQCCBBBDFBVECmEHBCFBCBBGDBmGBBxXJB0WzWzW+EhBBiLJBKIBksBBBCDBCBBLCCBHHBEBCECFMMBPPCBBC7B7BBKKBDBDDBCBBCBBCGBCeBDBBCCCBdBtIHBFTBDGBDwCBCdBanBBHnCBXKByCtCBX2FBCIBC1BBJuDBC3HBtBrBBhC-HBhQvBBWBBHmBBDpEBmHFBmLBBvBZBC4CBN1GBbPBFOOBNNWBBHBBxKBBFJBhBlBBKRRBdBMdBJQQBeBLmBBQ-JBhuG-BBx0V2BBibDBLBBC+R+RBBBqqUPBuLPBhCBB3BHBuBCBlPEEFBBOBB6JIB6BQBDCBCMBEwBwBBrBB7zBBBwSpgBpgBBGBnjC2kC2kCBGBFQBr6SDBG3qU3qUk7DvHBLCBEzNBHWBQPBhDzDB9B1HBLmBBD7BBGCBXBBIdBF8BBWhCBE7F7FB1CBqlB-PB4BDBzBHBCNBCBBp2B96C96CiEyWyWBqBBFjDBNOBDOBCOBCkBBYgFB5BcBOrBBFIBIBBPFB7E6HBG4WBEQBEMBE5GBHLBFQQBKBF3BBJJBHnBBJdBDLBFBB-B3KBJNBDMBEKBE4BBCFFBOBDLBFJBIyEBC7CBLAB", false)),
    Z: () => new UnicodeRangeTable(decodeRanges("gBgEgEgvFgsCgsCBJBeBBGwBwBh9DAB", false)),
    Zl: () => new UnicodeRangeTable(decodeRanges("ohIA", true)),
    Zp: () => new UnicodeRangeTable(decodeRanges("phIA", true)),
    Zs: () => new UnicodeRangeTable(decodeRanges("gBgEgEgvFgsCgsCBJBlBwBwBh9DAB", false)),
    ASCII_Hex_Digit: () => new UnicodeRangeTable(decodeRanges("wBJIFbF", true)),
    Alphabetic: () => new UnicodeRangeTable(decodeRanges("hCZBHZBwBLLFGGBVBCeBCpOBFLBPEBICC3CeeBQBCBBDDBCHHCCBCCCBSBCyCBCqEBJlFBClBBDHHBnBBoBNBCCCBCCBCCJaBFDBeKBG3BBCGBPlDBCHBFHBFCBLCBDRRBuBBOkDBZgBBKBBFGGBWBDSBUYBIKBGXBCGBIJJBoBBLLBEGBHrCBCPBCCBFOBOSBCHBDBBDVBCGBCEEBCBEHBDBBDBBCJJFBBCEBNBBLFFBBBCFBFBBDVBCGBCBBCBBCBBFEBFBBDBBFIIBCBCSSBEBMCBCIBCCBCVBCGBCBBCEBEIBCCBCBBEQQBCBWDBFCBCHBDBBDVBCGBCBBCEBEHBDBBDBBKBBFBBCEBORRBCCBEBECBCDBEBBCCCBEEBEEBBBELBFEBECBCCBEHHpBMBCCBCWBCPBEHBCCBCCBJBBCCBCBBDDBdDBCHBCCBCWBCJBCEBEHBCCBCCBJBBGCBCDBOCBNMBCCBCoBBDHBCCBCCBCGGBCBIEBXFBCCBCRBEXBCIBCDDBFBJFBCCCBGBTBBO5BBGGBH0B0BBECBDBCXBCCCBRBCCBDEBCHHPDBhBgCgCBGBCjBBFSBFPBCjBBkC2BBCDDBDBR-BBLDBDlBBCGGDqBBCsKBCDBDGBCCCBCBDoBBCDBDgBBCDBDGBCCCBCBDOBC4BBCDBDiCBmBPBR1CBDFBErTBDQBCZBGqCBEKBITBMUBNTBNMBCCBCBBNzBBDSBPFFkC4CBIqBBGlCBLeBCLBFIBYdBDEBMrBBFZB3BbBF+BBDTBzBYYBMMBBByBzBBCOBCHB0BpBBDDBLrBBCKBP2BBXCBLjBBDKBGqBBDCBqBDBCFBCBBEGGB+FBUhBBM1IBDFBDlBBDFBDHBCGCBdBD0BBCGBCEEBBBCGBEDBDFBFMBGCBCGB1DOORMBmDFFDJBCEEBDBHGCBCBCKBDDBGEBFSSBnBBuZzBB34BkHBHDBEBBNlBBCGGD3BBIRRBVBKGBCGBCGBCGBCGBCGBCGBCGBCfBwB2O2OBBBaIBIEBDEBF1CBHCBC5CBCDBGqBBC9CBSfBxBPBhQ-tGBhCs0VBkCtBBDsIBEPBLBBVuBBGHBEwDBoBIBDmDBDxCBVUBCgBBZzBBNjCBCtBtBBEBECCBBBLgBBGiBBOcBEyBBCLBQRRBOBLEBC2BBKNBTWBEkCBCCCZCBDPBDDBMFBDFBDFBKGBCGBCqBBCNBH6DBWj9KBNWBFwBBloItLBDpDBnBGBNEBGLBCMBCEBCCCBCCBCCBqDBiBqLBT-BBD1BBpBLB1DEBCmEBlBZBHZBM4CBEFBDFBDFBDCBkBLBCZBCSBCBBCOBDNBjB6DBmC0BBsIcBEwBBwBfBOdBGqBBGdBDjBBFHBCEBrB9EBTjBBFjBBFnBBJzBBNKBCOBCGBCBBCKBCOBCGBCBBEzBBN2JBKVBLHBZFBCpBBCIBmCFBDCCBqBBCBBEDDBVBLWBKeBiCSBCBBLVBLZBHZBnB3BBHBBhCDBCBBGHBCCBCcBrBcBEcBkBHBCbBc1BBLVBLSBORBvDoCB4ByBBOyBBOnBBjBbBEGGBVB7HpBBCBBEBBRFBzBCBEcBLJJBUBrBRBvBUBcWBKlCBsBEBL4BBKOOBXBYyBBSDBJiBBEKKB+BBCDBKBBLCCkBRBChBBDHHBCB-BGBCCCBCBCOBCJBI4BBYDBCHBDBBDVBCGBCBBCEBEHBDBBDBBEHHGGBdJBCDDClBBCJBCDDCDBCBBECCtBhCBCCBCDBVCBfhCBDBBC5F5FB0BBDGBaFBjB+BBCEE8B1BBDoCoCBZBDNBWGB6F4BBoD-BBgBHBDDDBGBCBBCdBCBBDBBDDB+CHBDtBBDFBCCCBccBxBBDJBSnCBGTTBnCBoDHB5CgBBgBIBCsBBCGBCyByBBcBDVBCNBqCGBCBBCrBBECCBCCBBBCDDBZZBEBCBBCkBBCBBCDBCYYBqBBlIWBKQBCoBBECBwDwCwCB4cBnDuDBSjGBtyCgDBQvhBBSFBa68DBGmSB61GuBBy2B4RBIeBSuCBSdBTvBBRDBgBUBGSBxNsBB0G-BBhBYBDYBtBqCBF4BBIQBhCBBCNNBFBK1mHBqBfBiDyDB+vIDBCGBCBBCiJBQeeBBBDPPBCBJrMBloCqDBGMBEIBIJBFi7Fi7FBzCBCmCBCBBDDDBDDBCBCLBCCCBFBCgCBCDBDHBCGBCbBCDBCEBCEEBFBCzKBDYBCYBCeBCYBCeBCYBCeBCYBCeBCYBCHB15BeBHFB2GGBCQBDGBCBBCEBG9BBiBxDxDBrBBLGBRiKiKBcBTrBBlPbBlHdBDwGwGBdBCVBJBBhHGBCDBCBBCOBCkGB8BjCBEEE1lBDBCaBCBBCDDCJBCDBCCCHFFCECBBBCBBCDDCICBCCDDBCGBCDBCDBCCCBIBCQBGCBCEBCQB1TZBHZBHZB3zD-2pBBhB9oEBDt0FBDwpHBQtTBjtC9QBjvBq6EBGppIB", false)),
    Dash: () => new UnicodeRangeTable(decodeRanges("tB9qB9qB0BiyDiyDmgBqgCqgCBEB+BoBoBQnMnMlgDDDgBBBFdd-NUUwDxszBxszBBmBmBLqFqFhzD-J-J", false)),
    Emoji: () => new UnicodeRangeTable(decodeRanges("jBHHGJBwDFFu8HNN5GXX7CFBQBBwLBBNnFnFaKBFCBoGoHoHBLLK7B7BBCBCEBKGDBDDFDDCBBDIEBJJBBBGCCGLBMBBDCCBCCTDDBTTBEBCCCBEEBGGDBBFBBMBBGBBDGGBECBVVBGGBEBCDBDFFDDDBEBCDDCCCHEEHLLBQQDFFCFFBBBCMMBxBxBBBBKeP1LBBwOCBUBB0BFF7mBNN6SCCrrvDrGrGhFBBNBBPDDBIBsCZBCBBYVVDIBWBBvFhBBDvDBDBBCCBDyCBDCBCmIBC+BBMFBCXBIBBDHBNDDBCBDFFBOOBDDJBBKGGBBBNCBJCBDCCFHHEHHB0CBxBlCBGHBDDBEJBECCBEEDJBkHLBF8I8IBtBBCJBC4FBxDMBEKBE4BBCFFBOBDLBFJB", false)),
    Emoji_Component: () => new UnicodeRangeTable(decodeRanges("jBHHGJB0+H2G2Gsp3B3+8B3+8BBYB8PEBxtBDBtzhY-CB", false)),
    Emoji_Modifier: () => new UnicodeRangeTable(decodeRanges("7-8DE", true)),
    Emoji_Modifier_Base: () => new UnicodeRangeTable(decodeRanges("9wJ8G8GRDB4jzD9B9BBBBDDDBBB2DBBDKBWSBEFFBBBCCBICCZqGqGBFFWFFBvFvFBBBEEB0CRRBBBKMMgSDDJHBHKKBIBDCB5B+B+BBCCBCCSCBCMBmHCBrBIB", false)),
    Emoji_Presentation: () => new UnicodeRangeTable(decodeRanges("64IBBuGDBEDDqQBBWBBzBLBsBUUOJJBSSBGGBJJGWWIBBCFFDIIFBBdkBkBCFFBBBC+B+BBBBZPP8aBB0BFFvlxDrGrG-FDDBIBsCZBCZZVDDBDBCCBWBBvFgBBNIBClCBCVBNqBBFEBNQBEEEBlCBCCCB5FBD+BBODBCXBTbbBOO3C0CBxBlCBHEEBBBDDBEDBMBBIIBkHLBF8I8IBtBBCJBC4FBxDMBEKBE4BBCFFBOBDLBFJB", false)),
    Extended_Pictographic: () => new UnicodeRangeTable(decodeRanges("pFFFu8HNN5GXX7CFBQBBwLBBNnFnFaKBFCBoGoHoHBLLK7B7BBCBCEBKGDBDDFDDCBBDIEBJJBBBGCCGLBMBBDCCBCCTDDBTTBEBCCCBEEBGGDBBFBBMBBGBBDGGBECBVVBGGBEBCDBDFFDDDBEBCDDCCCHEEHLLBQQDFFCFFBBBCMMBxBxBBBBKeP1LBBwOCBUBB0BFF7mBNN6SCCrrvDoBoBBCBlDLBQBBQPPBmBmBBIBxDBBNBBPDDBIBU3BBcOBLVVDIBCDBKWBH7FBDvDBDBBCCBDyCBDCBCDBG9HBC+BBMFBCXBIBBDHBNDDBCBDFFBOOBDDJBBKGGBBBNCBJCBDCCFHHEHHB0CBxBlCBGHBDQBECCBEBDMB7GlBBNDB5BHBLFBpBHBfBBNDBDNBKmBBNuBBCJBC4FB5CHBPxEBhI9fB", false)),
    Hex_Digit: () => new UnicodeRangeTable(decodeRanges("wBJIFbFq1-BJIFbF", true)),
    Lowercase: () => new UnicodeRangeTable(decodeRanges("hDZBwBLLFlBlBBWBCHBC2BCBQCBuBCDECBBBDCCDEEBFFDEEBBBDDDCCCDCCBCCDEECDDBDDBBBHGDCOCBSCBDDCEEC4BCBFBDDDBCCFICBjCBDiBBIBBfEBhDsBsBCEEDDBTccBhBBCBBECBCWCBDBCGDB0B0BBuBBCgBCK0BCDMCBgDCxBoBBo6CqBBCDB5XFBjkCIBC2D2DB+FBiC0ECBHBCgDCBHBJFBLHBJHBJFBLHBJHBJNBDHBJHBJHBJEBCBBHEEBBBCBBJDBDBBJHBLCBCBB6DOORMBuDEEBEEcKFDBBJDBFiBiBBOBFsasaBYBn6BvBBCEEBGCFCCBCCBGBEiDCBIICFFNlBBCGG0oesBCUaCBBBmEMCBBBC8BCBIBCCCDICFCCDCCBBBCSCGGGCMCFCCDOCWDBCCCBBB2ZqBBCNBHvCBh6TGBNEBqhBZBumBnBBpEjBB8EKBCOBCGBCBBkODDBBBCpBBCIBmoByBB+DVB75CfBhsVfB8BYBnqZZBbGBCRBbZBbDBCCCBFBCKBbZBbZBbZBbZBbZBbZBbZBbZBbbBdYBCFBbYBCFBbYBCFBbYBCFBbYBCFBC15B15BBIBCTBHFBmI9BB1lChBB", false)),
    Math: () => new UnicodeRangeTable(decodeRanges("rBRRBBBgBeeCuBuBFmBmBgB5W5WBBBDbbBDDBBBwQCBuwGccBBBMEEOPPBCBWEBMEBiCMBFEEBFFBDBTFFDJBCDDBEBHEEBDDBCCBBBCFBENBClClCBWBCFBCBBFBBFfBCHHBPPBqIBJDBVBB7CffBZBCZZMGB+NBBNJBFFBFBBDBBEEBPCCDFBMHBGBB6BCCeDBKCBxK-BBhI-PBxBUBDFB9+zB4Z4ZBEBCjFjFRCBeCCeCCkEHHBCBitDBBhrwBwoBwoBBzCBCmCBCBBDDDBDDBCBCLBCCCBFBCgCBCDBDHBCGBCbBCDBCEBCEEBFBCzKBDjJBDxBBhwFDBCaBCBBCDDCJBCDBCCCHFFCECBBBCBBCDDCICBCCDDBCGBCDBCDBCCCBIBCQBGCBCEBCQB1BBB-uCIB", false)),
    Quotation_Mark: () => new UnicodeRangeTable(decodeRanges("iBFFkEQQ96HHBaBBowDqOqOBCBOCBixzBDB+FFF7CBB", false)),
    Terminal_Punctuation: () => new UnicodeRangeTable(decodeRanges("hBLLCMMBEE-ZJJiQ6B6BpCPPCCB1FsBsBBJBCsHsHB3B3BBEBCHBgBmImIB1nB1nBBtFtFFFB4JBB2YHBmY9D9DBBBoCBB+ECBEoBoBBCBDBB7JBBjLDBjFBBLBBCCBeCB8FEB-BBBldYYBKKBBBwlDCBzJOOFLLCBBEBBtNBB8ndBBuICBkHEB-LBB3CBBgD4E4EBBB0ECBgERRB6H6HnxUDDB6B6BBBBCDBqFLLCMMBEEiCDD7hBxBxBnkBoGoG3JBB5EFBlCFB6CDB5dEBtBDB+FGBxDDBgECBiEBBHRRB5C5CBDBtDrJrJB2D2DBBBNBBnLDBEOBqDBB6HCBmQCC8HBB4CBBFBB-MCBuBmUmUBrCrCBspBspBBDB6vRBBmEiCiCBBBLqRqRBoJoJBnwTnwTovHDB", false)),
    Uppercase: () => new UnicodeRangeTable(decodeRanges("hCZBmDWBCGBiB2BCDOCDuBCBECEBBCCCBCCBBBDDBCBBCCBEBBCBBCECBCCDCCBCCBBBCCCBEEIJDCMCDQCDDDCCBC4BCIBBCBBDCCBCBCGCiJCCEJJHCCBBBCCCBCCBPBCIBkBDDBBBEWCGDDCBBDyBBxBgBCK2BCBMCD+CCDlBBq6ClBBCGGzW1CB0kCHHBpBBDCBhK0ECKgDCKHBJFBLHBJHBJFBMGCJHBpCDBNDBNDBNEBMDBnIFFECBDCBDEEBDBHGCBCBDDBLBBGbbBOBUzZzZBYBx5BvBBxBCCBBBDGCBCBCDDJCBCgDCJCCFuqeuqeCqBCUaCoEMCE8BCLECBICFCCDCCEUCBDBCEBCOCBCBCCCBQCZs5Vs5VBYBmmBnBBpEjBB9EKBCOBCGBCBBr3ByBB+EVB75CfBhsVfBhCYBoqZZBbZBbZBbCCBGDBDDBCBCHBbZBbBBCDBDHBCGBcBBCDBCEBCEEBFBcZBbZBbZBbZBbZBbZBfYBiBYBiBYBiBYBiBYBiB2pE2pEBgBBvgCZBHZBHZB", false)),
    White_Space: () => new UnicodeRangeTable(decodeRanges("JEBTlDlDbgvFgvFgsCKBeBBGwBwBh9DAB", false))
  });
  static SCRIPTS = new LazyMap({
    Adlam: () => new UnicodeRangeTable(decodeRanges("go6DrCFJFB", true)),
    Ahom: () => new UnicodeRangeTable(decodeRanges("g4lCaDOFW", true)),
    Anatolian_Hieroglyphs: () => new UnicodeRangeTable(decodeRanges("ggxCmS", true)),
    Arabic: () => new UnicodeRangeTable(decodeRanges("gwBEBCFBCNBCCBCfBCJBMZBCrDBChBBxCvBBxHhBBGqCBCcBxy8BtPBDvEBhBPBxDEBCmEBk7DeBkCFBJIBiBFBh43BDBCaBCBBCDDCJBCDBCCCHFFCECBBBCBBCDDCICBCCDDBCGBCDBCDBCCCBIBCQBGCBCEBCQB1BBB", false)),
    Armenian: () => new UnicodeRangeTable(decodeRanges("xpBlBDxBDCks9BE", true)),
    Avestan: () => new UnicodeRangeTable(decodeRanges("g4iC1BEG", true)),
    Balinese: () => new UnicodeRangeTable(decodeRanges("g4GsCCxB", true)),
    Bamum: () => new UnicodeRangeTable(decodeRanges("g1pB3CpowB4R", true)),
    Bassa_Vah: () => new UnicodeRangeTable(decodeRanges("w26CdDF", true)),
    Batak: () => new UnicodeRangeTable(decodeRanges("g+GzBJD", true)),
    Bengali: () => new UnicodeRangeTable(decodeRanges("gsCDBCHBDBBDVBCGBCEEBCBDIBDBBDDBJFFBCCBDBDYB", false)),
    Beria_Erfe: () => new UnicodeRangeTable(decodeRanges("g17CYDY", true)),
    Bhaiksuki: () => new UnicodeRangeTable(decodeRanges("ggnCICsBCNLc", true)),
    Bopomofo: () => new UnicodeRangeTable(decodeRanges("qXB6wLqBxDf", true)),
    Brahmi: () => new UnicodeRangeTable(decodeRanges("ggkCtCFjBKA", true)),
    Braille: () => new UnicodeRangeTable(decodeRanges("ggK-H", true)),
    Buginese: () => new UnicodeRangeTable(decodeRanges("gwGbDB", true)),
    Buhid: () => new UnicodeRangeTable(decodeRanges("g6FT", true)),
    Canadian_Aboriginal: () => new UnicodeRangeTable(decodeRanges("ggF-TxRlC7tgCP", true)),
    Carian: () => new UnicodeRangeTable(decodeRanges("g1gCwB", true)),
    Caucasian_Albanian: () => new UnicodeRangeTable(decodeRanges("wphCzBMA", true)),
    Chakma: () => new UnicodeRangeTable(decodeRanges("gokC0BCR", true)),
    Cham: () => new UnicodeRangeTable(decodeRanges("gwqB2BKNDJDD", true)),
    Cherokee: () => new UnicodeRangeTable(decodeRanges("g9E1CDFz7lBvC", true)),
    Chorasmian: () => new UnicodeRangeTable(decodeRanges("w9jCb", true)),
    Common: () => new UnicodeRangeTable(decodeRanges("AgCBbFBbuBBCOBCEBYgBgBiOmBBGEBDTB1DKKHCC+THHPEEhB9E9ElQiEiEB6mB6mB2MDBjJwvBwvBBBBoCBBsGBBCumBumBOIIBCBCFBCCBDmYmYBKBD2CBCKBEKBCOBShBB-BlBBCCBDFBCaBCQBqBCBF5UBXKBW-cBhIzTBDpEBhQ9CBzMUBCCCBXBQHBFDB8CBBE7C7CB0E0EBOBhBlBBKxBxBB+BBgBwCBwB5C5CBmFBhuG-BBhoWhBBnDCBmFJB1HhFhFsMPPBzuUzuUBxGxGBIBXiBBCSBCDB0ECCBeBbFBbKBLuBuBBhChCBFBCGBLEBjICBFsBBEIBxCMB0BsBBlHaBltuBDB96D8HBEzNBHWBQQBgDzDB9B1HBLmBBD9BBEQBJBBIdBF8BB2GTBNTBN2CBKYBoE0CBCmCBCBBDDDBDDBCBCLBCCCBFBCgCBCDBDHBCGBCbBCDBCEBCEEBFBCzKBDjJBDxBByjFjCBtC8BBjWrBBFjDBNOBDOBCOBCkBBLtFB5BZBCBBOrBBFIBIBBPFB7E4eBEQBEMBE5GBHLBFQQBKBF3BBJJBHnBBJdBDLBFBBPIBoB3KBJNBDMBEKBE4BBCFFBOBDLBFJBIyEBCmDBnghYffB+CB", false)),
    Coptic: () => new UnicodeRangeTable(decodeRanges("ifNxkKzDGG", true)),
    Cuneiform: () => new UnicodeRangeTable(decodeRanges("ggoC5cnDuDCEMjG", true)),
    Cypriot: () => new UnicodeRangeTable(decodeRanges("ggiCFBDCCBqBBCBBEDD", false)),
    Cypro_Minoan: () => new UnicodeRangeTable(decodeRanges("w8rCiD", true)),
    Cyrillic: () => new UnicodeRangeTable(decodeRanges("ggBkEBDoFBx6FKBhFtCtCojEfBhie-CBv8VBBhw4B9BBiBAB", false)),
    Deseret: () => new UnicodeRangeTable(decodeRanges("gghCvC", true)),
    Devanagari: () => new UnicodeRangeTable(decodeRanges("goCwCFODZh7nBfhwcJ", true)),
    Dives_Akuru: () => new UnicodeRangeTable(decodeRanges("gomCGBDDDBGBCBBCdBCBBDLBKJB", false)),
    Dogra: () => new UnicodeRangeTable(decodeRanges("ggmC7B", true)),
    Duployan: () => new UnicodeRangeTable(decodeRanges("ggvDqDGMEIIJDD", true)),
    Egyptian_Hieroglyphs: () => new UnicodeRangeTable(decodeRanges("ggsC1iBL68D", true)),
    Elbasan: () => new UnicodeRangeTable(decodeRanges("gohCnB", true)),
    Elymaic: () => new UnicodeRangeTable(decodeRanges("g-jCW", true)),
    Ethiopic: () => new UnicodeRangeTable(decodeRanges("gwEoCBCDBDGBCCCBCBDoBBCDBDgBBCDBDGBCCCBCBDOBC4BBCDBDiCBDfBEZBnvGWBKGBCGBCGBCGBCGBCGBCGBCGBjpfFBDFBDFBKGBCGBylvCGBCDBCBBCOB", false)),
    Garay: () => new UnicodeRangeTable(decodeRanges("gqjClBEcJB", true)),
    Georgian: () => new UnicodeRangeTable(decodeRanges("glElBBCGGDqBBCDBx8CqBBDCBhiElBBCGG", false)),
    Glagolitic: () => new UnicodeRangeTable(decodeRanges("ggL-Ch9sDGCQDGCBCE", true)),
    Gothic: () => new UnicodeRangeTable(decodeRanges("w5gCa", true)),
    Grantha: () => new UnicodeRangeTable(decodeRanges("g4kCDBCHBDBBDVBCGBCBBCEBDIBDBBDCBDHHGGBDGBEEB", false)),
    Greek: () => new UnicodeRangeTable(decodeRanges("wbDBCCBDDBCFFCCCBBBCCCBSBC+BBPPBnpGEBzBEBFEB1ChKhKBUBDFBDlBBDFBDHBCGCBdBD0BBCOBCNBDFBCSBDCBCIBoJ-xiB-xiB7uVuCBSgj0Bgj0BBkCB", false)),
    Gujarati: () => new UnicodeRangeTable(decodeRanges("h0CCBCIBCCBCVBCGBCBBCEBDJBCCBCCBDQQBCBDLBIGB", false)),
    Gunjala_Gondi: () => new UnicodeRangeTable(decodeRanges("grnCFCBCkBCBCFIJ", true)),
    Gurmukhi: () => new UnicodeRangeTable(decodeRanges("hwCCBCFBFBBDVBCGBCBBCBBCBBDCCBDBFBBDCBEIIBCBCIIBPB", false)),
    Gurung_Khema: () => new UnicodeRangeTable(decodeRanges("go4C5B", true)),
    Han: () => new UnicodeRangeTable(decodeRanges("g0LZBC4CBN1GBwBCCaIBPDBle-tGBhC-vUBhoWtLBDpDBpodBBNGBqgkB-2pBBhB9oEBDt0FBDwpHBQtTBjtC9QBjvBq6EBGppIB", false)),
    Hangul: () => new UnicodeRangeTable(decodeRanges("goE-HvxHBiI9CyDeiCei3dckUj9KNWFwBl9JeEFDFDFDC", true)),
    Hanifi_Rohingya: () => new UnicodeRangeTable(decodeRanges("gojCnBJJ", true)),
    Hanunoo: () => new UnicodeRangeTable(decodeRanges("g5FU", true)),
    Hatran: () => new UnicodeRangeTable(decodeRanges("gniCSCBGE", true)),
    Hebrew: () => new UnicodeRangeTable(decodeRanges("xsB2BBJaBFFBpp9BZBCEBCCCBCCBCCBIB", false)),
    Hiragana: () => new UnicodeRangeTable(decodeRanges("hiM1CBHCBi7-C+IBTeeBBBulQAB", false)),
    Imperial_Aramaic: () => new UnicodeRangeTable(decodeRanges("giiCVCI", true)),
    Inherited: () => new UnicodeRangeTable(decodeRanges("gYvDB2IBBlOKBbhXhXBCB8qEtBBDLBlPCBCMBCGBFHHEBBnG-BBtQBBjGgBB65DDBsDBBmrzBPBRNBwejHjH7iEl+uBl+uBBsBBDWBhRCBSHBDGBfDBz6rYvHB", false)),
    Inscriptional_Pahlavi: () => new UnicodeRangeTable(decodeRanges("g7iCSGH", true)),
    Inscriptional_Parthian: () => new UnicodeRangeTable(decodeRanges("g6iCVDH", true)),
    Javanese: () => new UnicodeRangeTable(decodeRanges("gsqBtCDJFB", true)),
    Kaithi: () => new UnicodeRangeTable(decodeRanges("gkkCiCLA", true)),
    Kannada: () => new UnicodeRangeTable(decodeRanges("gkDMCCCWCJCEDICCCDIBGCCDDJCC", true)),
    Katakana: () => new UnicodeRangeTable(decodeRanges("hlM5CBDCBxHPBxGuBBC3CBvgzBJBCsBBzisBDBCGBCBBCgJgJBBBzBPPBCB", false)),
    Kawi: () => new UnicodeRangeTable(decodeRanges("g4nCQCoBEc", true)),
    Kayah_Li: () => new UnicodeRangeTable(decodeRanges("goqBtBCA", true)),
    Kharoshthi: () => new UnicodeRangeTable(decodeRanges("gwiCDCBGHCCCcDCFJII", true)),
    Khitan_Small_Script: () => new UnicodeRangeTable(decodeRanges("k-7C84G84GB0OBqBAB", false)),
    Khmer: () => new UnicodeRangeTable(decodeRanges("g8F9CDJHJnPf", true)),
    Khojki: () => new UnicodeRangeTable(decodeRanges("gwkCRCuB", true)),
    Khudawadi: () => new UnicodeRangeTable(decodeRanges("w1kC6BGJ", true)),
    Kirat_Rai: () => new UnicodeRangeTable(decodeRanges("gq7C5B", true)),
    Lao: () => new UnicodeRangeTable(decodeRanges("h0DBBCCCBDBCXBCCCBVBDEBCCCBFBCJBDDB", false)),
    Latin: () => new UnicodeRangeTable(decodeRanges("hCZBHZBwBQQGWBCeBCgOBoBEB8wGlBBHwBBGDBGMBClCBiC-HByLOORMBuEBBHccSoBB42CfBj1elDBExCBVOBxZqBBCIBCDB38TGB7gBZBHZBmhCFBCpBBCIBm61BeBHFB", false)),
    Lepcha: () => new UnicodeRangeTable(decodeRanges("ggH3BEOEC", true)),
    Limbu: () => new UnicodeRangeTable(decodeRanges("goGeBCLBFLBFEEBKB", false)),
    Linear_A: () => new UnicodeRangeTable(decodeRanges("gwhC2JKVLH", true)),
    Linear_B: () => new UnicodeRangeTable(decodeRanges("gggCLCZCSCBCODNjB6D", true)),
    Lisu: () => new UnicodeRangeTable(decodeRanges("wmpBvBx1eA", true)),
    Lycian: () => new UnicodeRangeTable(decodeRanges("g0gCc", true)),
    Lydian: () => new UnicodeRangeTable(decodeRanges("gpiCZGA", true)),
    Mahajani: () => new UnicodeRangeTable(decodeRanges("wqkCmB", true)),
    Makasar: () => new UnicodeRangeTable(decodeRanges("g3nCY", true)),
    Malayalam: () => new UnicodeRangeTable(decodeRanges("goDMCCCyBCCCFFPDZ", true)),
    Mandaic: () => new UnicodeRangeTable(decodeRanges("giCbDA", true)),
    Manichaean: () => new UnicodeRangeTable(decodeRanges("g2iCmBFL", true)),
    Marchen: () => new UnicodeRangeTable(decodeRanges("wjnCfDVCN", true)),
    Masaram_Gondi: () => new UnicodeRangeTable(decodeRanges("gonCGBCBBCrBBECCBCCBHBJJB", false)),
    Medefaidrin: () => new UnicodeRangeTable(decodeRanges("gy7C6C", true)),
    Meetei_Mayek: () => new UnicodeRangeTable(decodeRanges("g3qBWqGtBDJ", true)),
    Mende_Kikakui: () => new UnicodeRangeTable(decodeRanges("gg6DkGDP", true)),
    Meroitic_Cursive: () => new UnicodeRangeTable(decodeRanges("gtiCXFTDtB", true)),
    Meroitic_Hieroglyphs: () => new UnicodeRangeTable(decodeRanges("gsiCf", true)),
    Miao: () => new UnicodeRangeTable(decodeRanges("g47CqCF4BIQ", true)),
    Modi: () => new UnicodeRangeTable(decodeRanges("gwlCkCMJ", true)),
    Mongolian: () => new UnicodeRangeTable(decodeRanges("ggGBBDCCBSBH4CBIqBB2t-BMB", false)),
    Mro: () => new UnicodeRangeTable(decodeRanges("gy6CeCJFB", true)),
    Multani: () => new UnicodeRangeTable(decodeRanges("g0kCGBCCCBCBCOBCKB", false)),
    Myanmar: () => new UnicodeRangeTable(decodeRanges("ggE-EhqmBeiDfxibT", true)),
    Nabataean: () => new UnicodeRangeTable(decodeRanges("gkiCeJI", true)),
    Nag_Mundari: () => new UnicodeRangeTable(decodeRanges("wm5DpB", true)),
    Nandinagari: () => new UnicodeRangeTable(decodeRanges("gtmCHDtBDK", true)),
    New_Tai_Lue: () => new UnicodeRangeTable(decodeRanges("gsGrBFZHKEB", true)),
    Newa: () => new UnicodeRangeTable(decodeRanges("gglC7CCE", true)),
    Nko: () => new UnicodeRangeTable(decodeRanges("g+B6BDC", true)),
    Nushu: () => new UnicodeRangeTable(decodeRanges("h-7CvsQvsQBqMB", false)),
    Nyiakeng_Puachue_Hmong: () => new UnicodeRangeTable(decodeRanges("go4DsBENDJFB", true)),
    Ogham: () => new UnicodeRangeTable(decodeRanges("g0Fc", true)),
    Ol_Chiki: () => new UnicodeRangeTable(decodeRanges("wiHvB", true)),
    Ol_Onal: () => new UnicodeRangeTable(decodeRanges("wu5DqBFA", true)),
    Old_Hungarian: () => new UnicodeRangeTable(decodeRanges("gkjCyBOyBIF", true)),
    Old_Italic: () => new UnicodeRangeTable(decodeRanges("g4gCjBKC", true)),
    Old_North_Arabian: () => new UnicodeRangeTable(decodeRanges("g0iCf", true)),
    Old_Permic: () => new UnicodeRangeTable(decodeRanges("w6gCqB", true)),
    Old_Persian: () => new UnicodeRangeTable(decodeRanges("g9gCjBFN", true)),
    Old_Sogdian: () => new UnicodeRangeTable(decodeRanges("g4jCnB", true)),
    Old_South_Arabian: () => new UnicodeRangeTable(decodeRanges("gziCf", true)),
    Old_Turkic: () => new UnicodeRangeTable(decodeRanges("ggjCoC", true)),
    Old_Uyghur: () => new UnicodeRangeTable(decodeRanges("w7jCZ", true)),
    Oriya: () => new UnicodeRangeTable(decodeRanges("h4CCCHDBDVCGCBCEDIDBDCICFBCEDR", true)),
    Osage: () => new UnicodeRangeTable(decodeRanges("wlhCjBFjB", true)),
    Osmanya: () => new UnicodeRangeTable(decodeRanges("gkhCdDJ", true)),
    Pahawh_Hmong: () => new UnicodeRangeTable(decodeRanges("g46ClCLJCGCUGS", true)),
    Palmyrene: () => new UnicodeRangeTable(decodeRanges("gjiCf", true)),
    Pau_Cin_Hau: () => new UnicodeRangeTable(decodeRanges("g2mC4B", true)),
    Phags_Pa: () => new UnicodeRangeTable(decodeRanges("giqB3B", true)),
    Phoenician: () => new UnicodeRangeTable(decodeRanges("goiCbEA", true)),
    Psalter_Pahlavi: () => new UnicodeRangeTable(decodeRanges("g8iCRIDNG", true)),
    Rejang: () => new UnicodeRangeTable(decodeRanges("wpqBjBMA", true)),
    Runic: () => new UnicodeRangeTable(decodeRanges("g1FqCEK", true)),
    Samaritan: () => new UnicodeRangeTable(decodeRanges("ggCtBDO", true)),
    Saurashtra: () => new UnicodeRangeTable(decodeRanges("gkqBlCJL", true)),
    Sharada: () => new UnicodeRangeTable(decodeRanges("gskC-ChsCH", true)),
    Shavian: () => new UnicodeRangeTable(decodeRanges("wihCvB", true)),
    Siddham: () => new UnicodeRangeTable(decodeRanges("gslC1BDlB", true)),
    Sidetic: () => new UnicodeRangeTable(decodeRanges("gqiCZ", true)),
    SignWriting: () => new UnicodeRangeTable(decodeRanges("gg2DrUQECO", true)),
    Sinhala: () => new UnicodeRangeTable(decodeRanges("hsDCBCRBEXBCIBCDDBFBEFFBEBCCCBGBHJBDCBt-gCTB", false)),
    Sogdian: () => new UnicodeRangeTable(decodeRanges("w5jCpB", true)),
    Sora_Sompeng: () => new UnicodeRangeTable(decodeRanges("wmkCYIJ", true)),
    Soyombo: () => new UnicodeRangeTable(decodeRanges("wymCyC", true)),
    Sundanese: () => new UnicodeRangeTable(decodeRanges("g8G-BhIH", true)),
    Sunuwar: () => new UnicodeRangeTable(decodeRanges("g+mChBPJ", true)),
    Syloti_Nagri: () => new UnicodeRangeTable(decodeRanges("ggqBsB", true)),
    Syriac: () => new UnicodeRangeTable(decodeRanges("g4BNC7BDCxIK", true)),
    Tagalog: () => new UnicodeRangeTable(decodeRanges("g4FVKA", true)),
    Tagbanwa: () => new UnicodeRangeTable(decodeRanges("g7FMCCCB", true)),
    Tai_Le: () => new UnicodeRangeTable(decodeRanges("wqGdDE", true)),
    Tai_Tham: () => new UnicodeRangeTable(decodeRanges("gxG+BCcDKHJHN", true)),
    Tai_Viet: () => new UnicodeRangeTable(decodeRanges("g0qBiCZE", true)),
    Tai_Yo: () => new UnicodeRangeTable(decodeRanges("g25DeCVJB", true)),
    Takri: () => new UnicodeRangeTable(decodeRanges("g0lC5BHJ", true)),
    Tamil: () => new UnicodeRangeTable(decodeRanges("i8CBBCFBECBCDBEBBCCCBEEBEEBBBELBFEBECBCDBDHHPUBm+kCxBBOAB", false)),
    Tangsa: () => new UnicodeRangeTable(decodeRanges("wz6CuCCJ", true)),
    Tangut: () => new UnicodeRangeTable(decodeRanges("g-7CgBgBB+3GBhQeBiDyDB", false)),
    Telugu: () => new UnicodeRangeTable(decodeRanges("ggDMCCCWCPDICCCDIBCCCBDDDJII", true)),
    Thaana: () => new UnicodeRangeTable(decodeRanges("g8BxB", true)),
    Thai: () => new UnicodeRangeTable(decodeRanges("hwD5BGb", true)),
    Tibetan: () => new UnicodeRangeTable(decodeRanges("g4DnCCjBFmBCjBCOCGFB", true)),
    Tifinagh: () => new UnicodeRangeTable(decodeRanges("wpL3BIBPA", true)),
    Tirhuta: () => new UnicodeRangeTable(decodeRanges("gklCnCJJ", true)),
    Todhri: () => new UnicodeRangeTable(decodeRanges("guhCzB", true)),
    Tolong_Siki: () => new UnicodeRangeTable(decodeRanges("wtnCrBFJ", true)),
    Toto: () => new UnicodeRangeTable(decodeRanges("w04De", true)),
    Tulu_Tigalari: () => new UnicodeRangeTable(decodeRanges("g8kCJBCDDClBBCJBCDDCDBCJBCBBJBB", false)),
    Ugaritic: () => new UnicodeRangeTable(decodeRanges("g8gCdCA", true)),
    Unknown: () => new UnicodeRangeTable(decodeRanges("4bBBHDBICCVuMuMnBBBzBBBE4B4BBGBcDBHKBvI9B9BBmDmDBMB8BBByBBBQddBCCMEBjBEBuHJJBDDBXXICCBBBFBBKBBDBBFHBCDBDGGBaaBEEHDBDBBXIIDGDBCCGDBDBBECBCGBFCCBFBSJBEKKEXXIDDGBBLIEBCCBNBFBBNGBIEEJBBDBBXIIDGGBKKBDDBEEBFBEDBDGGBTTBIBDHHBBBEFFBBBDCCDCBDCBECBNDBGCBEFFBCCBEBCNBWEBOEEYRRBKKEFFBFBDEEDBBFBBLGBXEEYLLGBBKEEFGBDEBEFFBLLELBOEE0BEEHDBRBBbEETCBZKKCBBICBCDBHCCJFBLBBELB7BDBekBBDCCGZZCYYBGGCIILBBFfBpClBlBBCBoBlBlBQOOBjBBnGCCBDBCBB6LFFBIICFFBqBqBFBBiBFFBIICFFBQQ6BFFBkCkCBhBhBBBBbFB3CBBHBB+UCB6CGBXIBZIBVLBOEEDLB-CBBLFBLFBbFB6CGBsBEBnCJBgBNNBCBNDBCCBrBBBGKBtBDBbFBMCB-BBBiCeeBMMBEBLFBPBBvBBBNTBuCnFnFBGB9BCBQCB-BEBsBBBMHBsBEB3QBBHBBnBBBHBBJGCgBBB2BQQPBBHUUBEEKmDmDNBBcOOBBBjBNBiBOBtEDB7UVBMUB14BBB-LEBuBCCBDBCBB5BGBDNBZIBI4BI-DhBBb6C6CBKB3GZBxC3C3CBoDoDBDBsB-C-C3CIBxBuzcuzcBBB4BIB9KTB5FHB+GTB9BCBLFB5BHBnCHBNFB1DKBfCBvCMMBCBiB4B4BBHBPBBLBBoDXBdJBHBBHBBHIBIII9BDB-DBBLFBl9KLBYDByBjoIBvLBBrDlBBILBGEBbGGCGDrUfBrBFB0BUUFDBGoEoEBCC-FCBHBBHBBHBBECBIIIBIBGBBNbbUDDQBBPhBB8DEBEDBuBCB5COOBBBCuBBvBhEBeCByBOBdDBlBIBfEBsBEBfmBmBBCBPpBB-EBBLFBlBDBlBDBpBHB1BKBNQQIDDMQQIDDBBB1BLB4JIBXJBJXBHrBrBKkCBHBBCtBtBDCBCBBYpCpCBGBKvBBUDDBDBiBCBcEBclBB5BDBVBBzBDDBDBJEEeBBEDBLGBKGBhCfBoBDBNIB3BCBeBBcEBbGBFLBIvCBqC2BB0BMB0BGBvBHBLFBnBCBeHBDvGBgBrBrBEBBDPBHHBKgBBvBHBrBVBblBBdTBYIBvCDBlBIBlCJBCBBaGBLFB2BTTBGBoBIBhDVVBJBTwBwBB8BBICCFQQMFB8BEBLFBFJJBDDBXXIDDGLLBDDBEEBCCBEBCEBIBBICBGKBLCCBCCnBLLCBBCFFLDDBGBDcB9CGGBcBpCHBLlFB3BBBnBhBBmCKBLFBOSB7BFBLFBVbBcBBQDBY4FB9BjDB0CLBJBBCBBJDDfDDBNNBHBLlCBJBBvBBBMaBpCHB0CMBqCGBL1CBJ3CBjBNBLFBKuBuBPJBeCBhBBBXPPBnCBIDDtBCBCDDKHBLFBHDDmBDDHGBLFBtBDBL1HBaGBSqBqBBBBe0CBCOBzBMB8clDBwDGGBJBlGryCBkDMB3iBJB88DEBoS41GB7Bl2BB6RGBgBLLBCByCLLBEBfBBHJBnCJBLIIWEBUvNB7BlGB8CEBaBBarBBsCDB6BGBS-BBGKBIIB3mHoBBhBgDB0D8vIBFIIDkJkJBNBCcBEBBCNBFHBtMjoCBsDEBOCBKGBLBBJ76DB+HCB1NFBYOBSOBvBBBYIB1D7BB3HJBoBBBjGUBnC5DBVLBVLB4CIBamEB2CoCoCDBBCBBDBBFNNCIIiCFFBJJIddFGGCCBI1K1KBlJlJB-V-VBNBGQQBuiBBgBFBH0GBISSBIIDGGBDB-BgBBCvDBuBCBPBBLDBD-JBgBQB7BEBCvOBrB1GBsBDBC-FBgBXXBGBD-GBIFFDQQmGBBRoBBtCDBLDBDwYBlCrCB+BhGBFccDCCBCCLFFCCCBEBCDBCECEDDCBBCICDCCBFFIKFCLLSEBEGGSzBBDtIBtBDBlDLBQBBQQQmBJBvF3BBeMBtBDBKGBDNBH5EB6eCBSCBOCB7GFBNDBCOBNDB5BHBLFBpBHBfBBNDBDNBKmBB5KHBPBBOCBMCB6BCCBCBRBBNDBLGB0EoDoDBjgBBh3pBfB-oEBBv0FBBypHOBvThtCB-QhvBBs6EEBrpIm8yVBCdBhD-DBxHvw-FB", false)),
    Vai: () => new UnicodeRangeTable(decodeRanges("gopBrJ", true)),
    Vithkuqi: () => new UnicodeRangeTable(decodeRanges("wrhCKCOCGCBCKCOCGCB", true)),
    Wancho: () => new UnicodeRangeTable(decodeRanges("g24D5BGA", true)),
    Warang_Citi: () => new UnicodeRangeTable(decodeRanges("glmCyCNA", true)),
    Yezidi: () => new UnicodeRangeTable(decodeRanges("g0jCpBCCDB", true)),
    Yi: () => new UnicodeRangeTable(decodeRanges("ggoBskBE2B", true)),
    Zanabazar_Square: () => new UnicodeRangeTable(decodeRanges("gwmCnC", true))
  });
  static FOLD_CATEGORIES = new LazyMap({
    L: () => new UnicodeRangeTable(decodeRanges("laA", true)),
    LC: () => new UnicodeRangeTable(decodeRanges("laA", true)),
    Ll: () => new UnicodeRangeTable(decodeRanges("hCZBmDWBCGBiBuBCEECDOCDuBCBECEBBCCCBCCBBBDDBCBBCCBEBBCBBCECBCCDCCBCCBBBCCCBEEIBBCBBCBBCOCDQCDBBCCCBBBC4BCIBBCBBDCCBCBCGC3HrBrBCEEJHHCCBCCCBCCBPBCIBkBJJCUCGDDCBBDyBBxBgBCK2BCBMCD+CCDlBBq6ClBBCGGzW1CB0kCHHBpBBDCBhK0ECKgDCKHBJFBLHBJHBJFBMGCJHBZHBJHBJHBJEBMEBMDBNEBMEBqJEEBHHxC9zC9zCBuBBxBCCBBBDGCBCBCDDJCBCgDCJCCFuqeuqeCqBCUaCoEMCE8BCLECBICFCCDCCEUCBDBCEBCOCBCBCCCBQCZs5Vs5VBYBmmBnBBpEjBB9EKBCOBCGBCBBr3ByBB+EVB75CfBhsVfBhCYBoyehBB", false)),
    Lt: () => new UnicodeRangeTable(decodeRanges("kOCCBCCBCClBCCtsHHBJHBJHBMQQwBAB", false)),
    Lu: () => new UnicodeRangeTable(decodeRanges("hDZB7BqBqBBWBCHBCuBCEECDOCDsBCDECBBBDCCDEEGDDECBDDDCCCDFFDEECDDECCGBBCBBCBBCOCBSCDBBCEECkBCEQCJDDBCCFICBEBCBBCCCBEEBCCBCBCEBDCCBDDIDDCBBEFBGLLBnFnFsBCCEEEBBBvBDBCdBCBBECBCWCBDBCGD1BvBBCgBCK0BCDMCBgDCyBlBBq6CqBBDCB5XFBjkCIBCvHvHERRzD0ECGGGC8CCBHBJFBLHBJHBJFBMGCJHBJNBzBBBNSSBPPBEEpL2B2Bs1CvBBCEEBGCHDDLiDCJCCFNNBkBBCGG0oesBCUaCoEMCE8BCLCCDICFFFCBBDSCMOCFCCDOCb9a9advCBi8UZBumBnBBpEjBB8EKBCOBCGBCBBk4ByBB+DVB75CfBhsVfB8BYBvyehBB", false)),
    M: () => new UnicodeRangeTable(decodeRanges("5cgBgBlgHAB", false)),
    Mn: () => new UnicodeRangeTable(decodeRanges("5cgBgBlgHAB", false)),
    Emoji: () => new UnicodeRangeTable(decodeRanges("8mJA", true)),
    Extended_Pictographic: () => new UnicodeRangeTable(decodeRanges("8mJA", true)),
    Lowercase: () => new UnicodeRangeTable(decodeRanges("hCZBmDWBCGBiBuBCEECDOCDuBCBECEBBCCCBCCBBBDDBCBBCCBEBBCBBCECBCCDCCBCCBBBCCCBEEIBBCBBCBBCOCDQCDBBCCCBBBC4BCIBBCBBDCCBCBCGCiJCCEJJHCCBBBCCCBCCBPBCIBkBJJCUCGDDCBBDyBBxBgBCK2BCBMCD+CCDlBBq6ClBBCGGzW1CB0kCHHBpBBDCBhK0ECKgDCKHBJFBLHBJHBJFBMGCJHBZHBJHBJHBJEBMEBMDBNEBMEBqJEEBHHuBPBUzZzZBYBx5BvBBxBCCBBBDGCBCBCDDJCBCgDCJCCFuqeuqeCqBCUaCoEMCE8BCLECBICFCCDCCEUCBDBCEBCOCBCBCCCBQCZs5Vs5VBYBmmBnBBpEjBB9EKBCOBCGBCBBr3ByBB+EVB75CfBhsVfBhCYBoyehBB", false)),
    Math: () => new UnicodeRangeTable(decodeRanges("ycGDCHHFMMDDDCHHFAB", false)),
    Uppercase: () => new UnicodeRangeTable(decodeRanges("hDZB7BqBqBBWBCHBCuBCEECDOCDsBCDECBBBDCCDEEGDDECBDDDCCCDFFDEECDDECCGBBCBBCBBCOCBSCDBBCEECkBCEQCJDDBCCFICBEBCBBCCCBEEBCCBCBCEBDCCBDDIDDCBBEFBGLLBnFnFsBCCEEEBBBvBDBCdBCBBECBCWCBDBCGD1BvBBCgBCK0BCDMCBgDCyBlBBq6CqBBDCB5XFBjkCIBCvHvHERRzD0ECGGGC8CCBHBJFBLHBJHBJFBMGCJHBJNBzBBBNSSBPPBEEpLiBiBBOBFsasaBYBn6BvBBCEEBGCHDDLiDCJCCFNNBkBBCGG0oesBCUaCoEMCE8BCLCCDICFFFCBBDSCMOCFCCDOCb9a9advCBi8UZBumBnBBpEjBB8EKBCOBCGBCBBk4ByBB+DVB75CfBhsVfB8BYBvyehBB", false))
  });
  static FOLD_SCRIPT = new LazyMap({
    Common: () => new UnicodeRangeTable(decodeRanges("8cgBgB", false)),
    Greek: () => new UnicodeRangeTable(decodeRanges("1FwUwU", false)),
    Inherited: () => new UnicodeRangeTable(decodeRanges("5cgBgBlgHAB", false))
  });
};
var foldOrbits = null;
var Unicode = class Unicode2 {
  static MAX_RUNE = 1114111;
  static RUNE_ERROR = 65533;
  static isUnsearchable(r) {
    return r === Unicode2.RUNE_ERROR || r >= Unicode2.MIN_HIGH_SURROGATE && r <= Unicode2.MAX_LOW_SURROGATE;
  }
  static MAX_ASCII = 127;
  static MAX_LATIN1 = 255;
  static MAX_BMP = 65535;
  static MIN_FOLD = 65;
  static MAX_FOLD = 125251;
  static MIN_HIGH_SURROGATE = 55296;
  static MAX_HIGH_SURROGATE = 56319;
  static MIN_LOW_SURROGATE = 56320;
  static MAX_LOW_SURROGATE = 57343;
  static MIN_SUPPLEMENTARY_CODE_POINT = 65536;
  static is32(ranges, r) {
    let lo = 0;
    let hi = ranges.length;
    while (lo < hi) {
      const m2 = lo + Math.floor((hi - lo) / 2);
      const rlo = ranges.getLo(m2);
      const rhi = ranges.getHi(m2);
      if (rlo <= r && r <= rhi) {
        const stride = ranges.getStride(m2);
        return (r - rlo) % stride === 0;
      }
      if (r < rlo) hi = m2;
      else lo = m2 + 1;
    }
    return false;
  }
  static is(ranges, r) {
    if (r <= Unicode2.MAX_LATIN1) {
      for (let i = 0; i < ranges.length; i++) {
        if (r > ranges.getHi(i)) continue;
        const rlo = ranges.getLo(i);
        if (r < rlo) return false;
        const stride = ranges.getStride(i);
        return (r - rlo) % stride === 0;
      }
      return false;
    }
    return ranges.length > 0 && r >= ranges.getLo(0) && Unicode2.is32(ranges, r);
  }
  static isPrint(r) {
    if (r <= Unicode2.MAX_LATIN1) return r >= 32 && r < Unicode2.MAX_ASCII || r >= 161 && r !== 173;
    return Unicode2.is(UnicodeTables.Print, r);
  }
  static simpleFold(r) {
    if (UnicodeTables.CASE_ORBIT.has(r)) return UnicodeTables.CASE_ORBIT.get(r);
    if (r <= Unicode2.MAX_ASCII) {
      const l = Codepoint.toLowerCase(r);
      return l !== r ? l : Codepoint.toUpperCase(r);
    }
    return r;
  }
  static foldOrbits() {
    if (foldOrbits === null) {
      const candidates = Array.from(UnicodeTables.CASE_ORBIT.keys());
      for (let r = 0; r <= Unicode2.MAX_ASCII; r++) if (!UnicodeTables.CASE_ORBIT.has(r)) candidates.push(r);
      const runes = candidates.filter((r) => Unicode2.simpleFold(r) !== r).sort((a, b2) => a - b2);
      const start = new Int32Array(runes.length + 1);
      const partners = [];
      for (let i = 0; i < runes.length; i++) {
        start[i] = partners.length;
        for (let f = Unicode2.simpleFold(runes[i]); f !== runes[i]; f = Unicode2.simpleFold(f)) partners.push(f);
      }
      start[runes.length] = partners.length;
      foldOrbits = {
        runes: Int32Array.from(runes),
        start,
        partners: Int32Array.from(partners)
      };
    }
    return foldOrbits;
  }
  static equalsIgnoreCase(r1, r2) {
    if (r1 === r2) return true;
    if (r1 < 0 || r2 < 0) return false;
    if (r1 <= Unicode2.MAX_ASCII && r2 <= Unicode2.MAX_ASCII) {
      if (65 <= r1 && r1 <= 90) r1 |= 32;
      if (65 <= r2 && r2 <= 90) r2 |= 32;
      return r1 === r2;
    }
    for (let r = Unicode2.simpleFold(r1); r !== r1; r = Unicode2.simpleFold(r)) if (r === r2) return true;
    return false;
  }
};
var RE2JSException = class extends Error {
  /** @param {string} message */
  constructor(message) {
    super(message);
    this.name = "RE2JSException";
  }
};
var RE2JSSyntaxException = class extends RE2JSException {
  /**
  * @param {string} error
  * @param {string|null} [input=null]
  */
  constructor(error2, input = null) {
    let message = `error parsing regexp: ${error2}`;
    if (input) message += `: \`${input}\``;
    super(message);
    this.name = "RE2JSSyntaxException";
    this.message = message;
    this.error = error2;
    this.input = input;
  }
  /**
  * Retrieves the description of the error.
  * @returns {string}
  */
  getDescription() {
    return this.error;
  }
  /**
  * Retrieves the erroneous regular-expression pattern.
  * @returns {string|null}
  */
  getPattern() {
    return this.input;
  }
};
var RE2JSCompileException = class extends RE2JSException {
  /** @param {string} message */
  constructor(message) {
    super(message);
    this.name = "RE2JSCompileException";
  }
};
var RE2JSGroupException = class extends RE2JSException {
  /** @param {string} message */
  constructor(message) {
    super(message);
    this.name = "RE2JSGroupException";
  }
};
var RE2JSFlagsException = class extends RE2JSException {
  /** @param {string} message */
  constructor(message) {
    super(message);
    this.name = "RE2JSFlagsException";
  }
};
var RE2JSInternalException = class extends RE2JSException {
  /** @param {string} message */
  constructor(message) {
    super(message);
    this.name = "RE2JSInternalException";
  }
};
var FAST_PATH_TABLE_SIZE = 256;
var WORD_RUNE_TABLE = new Uint8Array(FAST_PATH_TABLE_SIZE);
for (let i = 0; i < FAST_PATH_TABLE_SIZE; i++) WORD_RUNE_TABLE[i] = 97 <= i && i <= 122 || 65 <= i && i <= 90 || 48 <= i && i <= 57 || i === 95 ? 1 : 0;
var cachedNativeEncoder = null;
var cachedNativeDecoder = null;
var Utils = class Utils2 {
  static EMPTY_RUNES = /* @__PURE__ */ new Int32Array(0);
  static METACHARACTERS = "\\.+*?()|[]{}^$";
  static EMPTY_BEGIN_LINE = 1;
  static EMPTY_END_LINE = 2;
  static EMPTY_BEGIN_TEXT = 4;
  static EMPTY_END_TEXT = 8;
  static EMPTY_WORD_BOUNDARY = 16;
  static EMPTY_NO_WORD_BOUNDARY = 32;
  static EMPTY_ALL = -1;
  static emptyInts() {
    return [];
  }
  /**
  * Whether |value| is a string: a primitive, or a String object (from any realm)
  * @param {unknown} value
  * @returns {value is string}
  */
  static isString(value) {
    if (typeof value === "string") return true;
    if (typeof value !== "object" || value === null) return false;
    if (Object.prototype.toString.call(value) !== "[object String]") return false;
    try {
      String.prototype.valueOf.call(value);
      return true;
    } catch {
      return false;
    }
  }
  static typeName(value) {
    if (value === null || typeof value !== "object" && typeof value !== "function") return value === null ? "null" : typeof value;
    return Object.prototype.toString.call(value).slice(8, -1);
  }
  static describe(value) {
    return typeof value === "number" || typeof value === "string" ? `${value}` : Utils2.typeName(value);
  }
  static checkPattern(pattern) {
    if (!Utils2.isString(pattern)) throw new TypeError(`The pattern must be a string, not ${Utils2.typeName(pattern)} (RE2JS.translateRegExp() converts a RegExp)`);
  }
  static checkStringInput(input) {
    Utils2.checkInput(input);
    if (!Utils2.isString(input)) throw new TypeError("The input must be a string here, not a byte array (bytes are UTF-8)");
  }
  static checkInput(input) {
    if (!Utils2.isString(input) && !Utils2.isByteArray(input)) throw new TypeError(`The input must be a string or a byte array (Uint8Array or number[]), not ${Utils2.typeName(input)}`);
  }
  /**
  * @param {Uint8Array|number[]|null} input
  * @returns {Uint8Array|null}
  */
  static toBytes(input) {
    if (!Array.isArray(input)) return input;
    Utils2.checkLength(input.length);
    const bytes = new Uint8Array(input.length);
    for (let i = 0; i < input.length; i++) {
      const value = input[i];
      bytes[i] = typeof value === "number" ? value : Utils2.toByte(value, i);
    }
    return bytes;
  }
  static toByte(value, index2) {
    try {
      return Number(value);
    } catch {
      throw new TypeError(`A byte array holds numbers: the element at ${index2} is ${Utils2.typeName(value)}`);
    }
  }
  static toText(value) {
    return typeof value === "string" ? value : String.prototype.valueOf.call(value);
  }
  static MAX_INPUT_LENGTH = 2147483647;
  static checkLength(length) {
    if (length > Utils2.MAX_INPUT_LENGTH) throw new RangeError(`The input is too long: ${length} bytes, and at most ${Utils2.MAX_INPUT_LENGTH} can be searched`);
  }
  static checkString(value, what) {
    if (!Utils2.isString(value)) throw new TypeError(`${what} must be a string, not ${Utils2.typeName(value)}`);
  }
  static checkReplacement(replacement) {
    if (typeof replacement !== "function" && !Utils2.isString(replacement)) throw new TypeError(`The replacement must be a string or a function, not ${Utils2.typeName(replacement)}`);
  }
  static checkFlags(flags) {
    const known = PublicFlags.MULTILINE | PublicFlags.DOTALL | PublicFlags.CASE_INSENSITIVE | PublicFlags.DISABLE_UNICODE_GROUPS | PublicFlags.LONGEST_MATCH | PublicFlags.LOOKBEHINDS;
    if (!Number.isInteger(flags) || (flags & known) !== flags) throw new RE2JSFlagsException("Flags should only be a combination of MULTILINE, DOTALL, CASE_INSENSITIVE, DISABLE_UNICODE_GROUPS, LONGEST_MATCH, LOOKBEHINDS");
  }
  static isByteArray(input) {
    return Array.isArray(input) || ArrayBuffer.isView(input) && Object.prototype.toString.call(input) === "[object Uint8Array]";
  }
  static isalnum(c) {
    return Codepoint.CODES["0"] <= c && c <= Codepoint.CODES["9"] || Codepoint.CODES["a"] <= c && c <= Codepoint.CODES["z"] || Codepoint.CODES["A"] <= c && c <= Codepoint.CODES["Z"];
  }
  static unhex(c) {
    if (Codepoint.CODES["0"] <= c && c <= Codepoint.CODES["9"]) return c - Codepoint.CODES["0"];
    if (Codepoint.CODES["a"] <= c && c <= Codepoint.CODES["f"]) return c - Codepoint.CODES["a"] + 10;
    if (Codepoint.CODES["A"] <= c && c <= Codepoint.CODES["F"]) return c - Codepoint.CODES["A"] + 10;
    return -1;
  }
  static escapeRune(rune) {
    let out = "";
    if (Unicode.isPrint(rune)) {
      if (Utils2.METACHARACTERS.indexOf(String.fromCodePoint(rune)) >= 0) out += "\\";
      out += String.fromCodePoint(rune);
    } else switch (rune) {
      case Codepoint.CODES['"']:
        out += '\\"';
        break;
      case Codepoint.CODES["\\"]:
        out += "\\\\";
        break;
      case Codepoint.CODES["	"]:
        out += "\\t";
        break;
      case Codepoint.CODES["\n"]:
        out += "\\n";
        break;
      case Codepoint.CODES["\r"]:
        out += "\\r";
        break;
      case Codepoint.CODES["\b"]:
        out += "\\b";
        break;
      case Codepoint.CODES["\f"]:
        out += "\\f";
        break;
      default: {
        let s = rune.toString(16);
        if (rune < 256) {
          out += "\\x";
          if (s.length === 1) out += "0";
          out += s;
        } else out += `\\x{${s}}`;
        break;
      }
    }
    return out;
  }
  static stringToRunes(str) {
    const string3 = String(str);
    const runes = [];
    let i = 0;
    while (i < string3.length) {
      const cp = string3.codePointAt(i);
      runes.push(cp);
      i += cp > Unicode.MAX_BMP ? 2 : 1;
    }
    return new Int32Array(runes);
  }
  static runeToString(r) {
    return String.fromCodePoint(r);
  }
  static isWordRune(r) {
    return r < FAST_PATH_TABLE_SIZE ? WORD_RUNE_TABLE[r] === 1 : false;
  }
  static emptyOpContext(r1, r2) {
    let op = 0;
    if (r1 < 0) op |= Utils2.EMPTY_BEGIN_TEXT | Utils2.EMPTY_BEGIN_LINE;
    if (r1 === 10) op |= Utils2.EMPTY_BEGIN_LINE;
    if (r2 < 0) op |= Utils2.EMPTY_END_TEXT | Utils2.EMPTY_END_LINE;
    if (r2 === 10) op |= Utils2.EMPTY_END_LINE;
    if (Utils2.isWordRune(r1) !== Utils2.isWordRune(r2)) op |= Utils2.EMPTY_WORD_BOUNDARY;
    else op |= Utils2.EMPTY_NO_WORD_BOUNDARY;
    return op;
  }
  /**
  * Returns a string that quotes all regular expression metacharacters inside the argument text;
  * the returned string is a regular expression matching the literal text. For example,
  * {@code quoteMeta("[foo]").equals("\\[foo\\]")}.
  * @param {string} str
  * @returns {string}
  */
  static quoteMeta(str) {
    Utils2.checkString(str, "The text to quote");
    return Utils2.toText(str).split("").map((s) => {
      if (Utils2.METACHARACTERS.indexOf(s) >= 0) return `\\${s}`;
      return s;
    }).join("");
  }
  static charCount(codePoint) {
    return codePoint > Unicode.MAX_BMP ? 2 : 1;
  }
  /**
  * High-speed conversion from TypedArrays to standard JS Arrays.
  * Bypasses the expensive Symbol.iterator overhead of Array.from()
  */
  static toArray(typedArray) {
    const len = typedArray.length;
    const res = new Array(len);
    for (let i = 0; i < len; i++) res[i] = typedArray[i];
    return res;
  }
  static stringToUtf8ByteArray(str) {
    if (globalThis.TextEncoder) {
      if (!cachedNativeEncoder) cachedNativeEncoder = new TextEncoder();
      return cachedNativeEncoder.encode(str);
    } else {
      let out = [], p = 0;
      for (let i = 0; i < str.length; i++) {
        let c = str.charCodeAt(i);
        if (c < 128) out[p++] = c;
        else if (c < 2048) {
          out[p++] = c >> 6 | 192;
          out[p++] = c & 63 | 128;
        } else if ((c & 64512) === Unicode.MIN_HIGH_SURROGATE && i + 1 < str.length && (str.charCodeAt(i + 1) & 64512) === Unicode.MIN_LOW_SURROGATE) {
          c = Unicode.MIN_SUPPLEMENTARY_CODE_POINT + ((c & 1023) << 10) + (str.charCodeAt(++i) & 1023);
          out[p++] = c >> 18 | 240;
          out[p++] = c >> 12 & 63 | 128;
          out[p++] = c >> 6 & 63 | 128;
          out[p++] = c & 63 | 128;
        } else {
          out[p++] = c >> 12 | 224;
          out[p++] = c >> 6 & 63 | 128;
          out[p++] = c & 63 | 128;
        }
      }
      return out;
    }
  }
  static utf8ByteArrayToString(bytes) {
    if (globalThis.TextDecoder) {
      if (!cachedNativeDecoder) cachedNativeDecoder = new TextDecoder("utf-8", { ignoreBOM: true });
      const view = bytes instanceof Uint8Array ? bytes : new Uint8Array(bytes);
      return cachedNativeDecoder.decode(view);
    } else {
      let out = [], pos = 0, c = 0;
      while (pos < bytes.length) {
        let c1 = bytes[pos++];
        if (c1 < 128) out[c++] = String.fromCharCode(c1);
        else if (c1 > 191 && c1 < 224) {
          let c2 = bytes[pos++];
          out[c++] = String.fromCharCode((c1 & 31) << 6 | c2 & 63);
        } else if (c1 > 239 && c1 < 365) {
          let c2 = bytes[pos++];
          let c3 = bytes[pos++];
          let c4 = bytes[pos++];
          let u = ((c1 & 7) << 18 | (c2 & 63) << 12 | (c3 & 63) << 6 | c4 & 63) - Unicode.MIN_SUPPLEMENTARY_CODE_POINT;
          out[c++] = String.fromCharCode(Unicode.MIN_HIGH_SURROGATE + (u >> 10));
          out[c++] = String.fromCharCode(Unicode.MIN_LOW_SURROGATE + (u & 1023));
        } else {
          let c2 = bytes[pos++];
          let c3 = bytes[pos++];
          out[c++] = String.fromCharCode((c1 & 15) << 12 | (c2 & 63) << 6 | c3 & 63);
        }
      }
      return out.join("");
    }
  }
};
var createEnum = (values = [], initNum = 0) => {
  const enumObject = /* @__PURE__ */ Object.create(null);
  for (let i = 0; i < values.length; i++) {
    const val = values[i];
    const keyVal = initNum + i;
    enumObject[val] = keyVal;
    enumObject[keyVal] = val;
  }
  return Object.freeze(enumObject);
};
var MatcherInputBase = class MatcherInputBase2 {
  static Encoding = createEnum(["UTF_16", "UTF_8"]);
  getEncoding() {
    throw Error("not implemented");
  }
  /** @returns {string} */
  asCharSequence() {
    throw Error("not implemented");
  }
  /** @returns {Uint8Array|number[]|null} */
  asBytes() {
    throw Error("not implemented");
  }
  /** @returns {string|Uint8Array|number[]|null} the input as it was given */
  asGiven() {
    throw Error("not implemented");
  }
  /** @returns {number} */
  length() {
    throw Error("not implemented");
  }
  /**
  *
  * @returns {boolean}
  */
  isUTF8Encoding() {
    return this.getEncoding() === MatcherInputBase2.Encoding.UTF_8;
  }
  /**
  *
  * @returns {boolean}
  */
  isUTF16Encoding() {
    return this.getEncoding() === MatcherInputBase2.Encoding.UTF_16;
  }
};
var Utf8MatcherInput = class extends MatcherInputBase {
  /** @param {Uint8Array|number[]|null} bytes */
  constructor(bytes = null) {
    super();
    this.given = bytes;
    this.bytes = Utils.toBytes(bytes);
    if (this.bytes !== null) Utils.checkLength(this.bytes.length);
  }
  /** @returns {Uint8Array|number[]|null} the byte array as it was given */
  asGiven() {
    return this.given;
  }
  getEncoding() {
    return MatcherInputBase.Encoding.UTF_8;
  }
  /**
  *
  * @returns {string}
  */
  asCharSequence() {
    return Utils.utf8ByteArrayToString(this.bytes);
  }
  /**
  *
  * @returns {Uint8Array|null} the bytes that are searched
  */
  asBytes() {
    return this.bytes;
  }
  /**
  *
  * @returns {number}
  */
  length() {
    return this.bytes.length;
  }
};
var Utf16MatcherInput = class extends MatcherInputBase {
  /** @param {string|null} charSequence */
  constructor(charSequence = null) {
    super();
    this.charSequence = charSequence;
  }
  /** @returns {string|null} */
  asGiven() {
    return this.charSequence;
  }
  getEncoding() {
    return MatcherInputBase.Encoding.UTF_16;
  }
  /**
  *
  * @returns {string}
  */
  asCharSequence() {
    return this.charSequence;
  }
  /**
  *
  * @returns {number[]}
  */
  asBytes() {
    return Utils.stringToUtf8ByteArray(this.charSequence.toString());
  }
  /**
  *
  * @returns {number}
  */
  length() {
    return this.charSequence.length;
  }
};
var MatcherInput = class {
  /**
  * Return the MatcherInput for UTF_16 encoding.
  * @returns {Utf16MatcherInput}
  */
  static utf16(charSequence) {
    Utils.checkStringInput(charSequence);
    return new Utf16MatcherInput(Utils.toText(charSequence));
  }
  /**
  * Return the MatcherInput for UTF_8 encoding.
  * @returns {Utf8MatcherInput}
  */
  static utf8(input) {
    Utils.checkInput(input);
    if (Utils.isByteArray(input)) return new Utf8MatcherInput(input);
    return new Utf8MatcherInput(Utils.stringToUtf8ByteArray(Utils.toText(input)));
  }
};
var MachineInputBase = class {
  static EOF() {
    return -8;
  }
  constructor() {
    this.start = 0;
    this.end = 0;
    this.contextEnd = 0;
  }
  canCheckPrefix() {
    return true;
  }
  endPos() {
    return this.end - this.start;
  }
  indexOfString() {
    return -1;
  }
  indexOfAnyString() {
    return -1;
  }
  prefixLength() {
    return 0;
  }
};
var MachineUTF8Input = class MachineUTF8Input2 extends MachineInputBase {
  static RUNE_ERROR_STEP = Unicode.RUNE_ERROR << 3 | 1;
  constructor(bytes, start = 0, end = bytes.length, contextEnd = end) {
    super();
    Utils.checkLength(end);
    this.bytes = bytes;
    this.start = start;
    this.end = end;
    this.contextEnd = contextEnd;
  }
  indexOfString(prefilter, pos) {
    const target = prefilter.bytes;
    if (target.length === 0) return pos;
    const idx = this.indexOf(this.bytes, target, this.start + pos);
    return idx !== -1 && idx <= this.end - target.length ? idx - this.start : -1;
  }
  indexOfAnyString(prefilter, pos) {
    const automaton = prefilter.automaton8();
    const end = automaton.searchUTF8(this.bytes, this.start + pos, this.end);
    return end < 0 ? -1 : Math.max(pos, end - automaton.maxLength - this.start);
  }
  step(pos) {
    pos += this.start;
    if (pos >= this.end) return MachineInputBase.EOF();
    const c = this.bytes[pos] & 255;
    if (c < 128) return c << 3 | 1;
    let size;
    let rune;
    let lo = 128;
    let hi = 191;
    if (c >= 194 && c <= 223) {
      size = 2;
      rune = c & 31;
    } else if (c >= 224 && c <= 239) {
      size = 3;
      rune = c & 15;
      if (c === 224) lo = 160;
      else if (c === 237) hi = 159;
    } else if (c >= 240 && c <= 244) {
      size = 4;
      rune = c & 7;
      if (c === 240) lo = 144;
      else if (c === 244) hi = 143;
    } else return MachineUTF8Input2.RUNE_ERROR_STEP;
    if (pos + size > this.end) return MachineUTF8Input2.RUNE_ERROR_STEP;
    const c1 = this.bytes[pos + 1] & 255;
    if (c1 < lo || c1 > hi) return MachineUTF8Input2.RUNE_ERROR_STEP;
    rune = rune << 6 | c1 & 63;
    if (size > 2) {
      const c2 = this.bytes[pos + 2] & 255;
      if ((c2 & 192) !== 128) return MachineUTF8Input2.RUNE_ERROR_STEP;
      rune = rune << 6 | c2 & 63;
      if (size > 3) {
        const c3 = this.bytes[pos + 3] & 255;
        if ((c3 & 192) !== 128) return MachineUTF8Input2.RUNE_ERROR_STEP;
        rune = rune << 6 | c3 & 63;
      }
    }
    return rune << 3 | size;
  }
  index(re2, pos) {
    pos += this.start;
    const i = this.indexOf(this.bytes, re2.prefixUTF8, pos);
    return i < 0 ? i : i - pos;
  }
  context(pos) {
    pos += this.start;
    let r1 = -1;
    if (pos > this.start && pos <= this.end) {
      let start = pos - 1;
      r1 = this.bytes[start--] & 255;
      if (r1 >= 128) {
        let lim = pos - 4;
        if (lim < this.start) lim = this.start;
        while (start >= lim && (this.bytes[start] & 192) === 128) start--;
        if (start < this.start) start = this.start;
        const r = this.step(start - this.start);
        r1 = start + (r & 7) === pos ? r >> 3 : Unicode.RUNE_ERROR;
      }
    }
    let r2 = -1;
    if (pos < this.end) r2 = this.step(pos - this.start) >> 3;
    else if (pos < this.contextEnd) {
      const b2 = this.bytes[pos] & 255;
      r2 = b2 < 128 ? b2 : Unicode.RUNE_ERROR;
    }
    return Utils.emptyOpContext(r1, r2);
  }
  indexOf(source, target, fromIndex = 0) {
    let targetLength = target.length;
    if (targetLength === 0) return fromIndex <= this.end ? fromIndex : -1;
    const firstByte = target[0];
    let limit = this.end - targetLength;
    const hasNativeIndexOf = typeof source.indexOf === "function";
    let i = fromIndex;
    while (i <= limit) {
      if (hasNativeIndexOf) {
        i = source.indexOf(firstByte, i);
        if (i === -1 || i > limit) return -1;
      } else {
        while (i <= limit && source[i] !== firstByte) i++;
        if (i > limit) return -1;
      }
      let match = true;
      for (let j2 = 1; j2 < targetLength; j2++) if (source[i + j2] !== target[j2]) {
        match = false;
        break;
      }
      if (match) return i;
      i++;
    }
    return -1;
  }
  prefixLength(re2) {
    return re2.prefixUTF8.length;
  }
};
var MachineUTF16Input = class extends MachineInputBase {
  constructor(charSequence, start = 0, end = charSequence.length, contextEnd = end) {
    super();
    this.charSequence = charSequence;
    this.start = start;
    this.end = end;
    this.contextEnd = contextEnd;
  }
  indexOfString(prefilter, pos) {
    const idx = this.charSequence.indexOf(prefilter.str, this.start + pos);
    return idx !== -1 && idx <= this.end - prefilter.str.length ? idx - this.start : -1;
  }
  indexOfAnyString(prefilter, pos) {
    const automaton = prefilter.automaton16();
    const end = automaton.searchUTF16(this.charSequence, this.start + pos, this.end);
    return end < 0 ? -1 : Math.max(pos, end - automaton.maxLength - this.start);
  }
  step(pos) {
    pos += this.start;
    if (pos >= this.end) return MachineInputBase.EOF();
    const c1 = this.charSequence.charCodeAt(pos);
    if (c1 < Unicode.MIN_HIGH_SURROGATE || c1 > Unicode.MAX_HIGH_SURROGATE || pos + 1 >= this.end) return c1 << 3 | 1;
    const c2 = this.charSequence.charCodeAt(pos + 1);
    if (c2 >= Unicode.MIN_LOW_SURROGATE && c2 <= Unicode.MAX_LOW_SURROGATE) return (c1 - Unicode.MIN_HIGH_SURROGATE) * 1024 + (c2 - Unicode.MIN_LOW_SURROGATE) + Unicode.MIN_SUPPLEMENTARY_CODE_POINT << 3 | 2;
    return c1 << 3 | 1;
  }
  index(re2, pos) {
    pos += this.start;
    const i = this.charSequence.indexOf(re2.prefix, pos);
    if (i < 0 || i > this.end - re2.prefix.length) return -1;
    return i - pos;
  }
  context(pos) {
    pos += this.start;
    const r1 = pos > this.start && pos <= this.end ? this.charSequence.charCodeAt(pos - 1) : -1;
    const r2 = pos < this.contextEnd ? this.charSequence.charCodeAt(pos) : -1;
    return Utils.emptyOpContext(r1, r2);
  }
  prefixLength(re2) {
    return re2.prefix.length;
  }
};
var MachineInput = class {
  static fromUTF8(bytes, start = 0, end = bytes.length, contextEnd = end) {
    return new MachineUTF8Input(Utils.toBytes(bytes), start, end, contextEnd);
  }
  static fromUTF16(charSequence, start = 0, end = void 0, contextEnd = void 0) {
    Utils.checkStringInput(charSequence);
    charSequence = Utils.toText(charSequence);
    end = end ?? charSequence.length;
    return new MachineUTF16Input(charSequence, start, end, contextEnd ?? end);
  }
};
var Matcher = class Matcher2 {
  /**
  * A replacer function gets every group as an argument, and arguments are passed on the stack:
  * 65,535 of them, the number that WebKit allows, take half of the stack of V8 (984 KB), and
  * the call threw a RangeError when its caller had used the other half. This many take an
  * eighth of it.
  */
  static MAX_REPLACER_ARGS = 16384;
  /**
  * Quotes '\' and '$' in {@code s}, so that the returned string could be used in
  * {@link #appendReplacement} as a literal replacement of {@code s}.
  *
  * @param {string} str the string to be quoted
  * @param {boolean} [javaMode=false] whether the replacement will be used in javaMode
  * @returns {string} the quoted string
  */
  static quoteReplacement(str, javaMode = false) {
    Utils.checkString(str, "The text to quote");
    str = Utils.toText(str);
    if (javaMode) {
      if (str.indexOf("\\") < 0 && str.indexOf("$") < 0) return str;
      return str.split("").map((s) => {
        const c = s.codePointAt(0);
        if (c === Codepoint.CODES["\\"] || c === Codepoint.CODES["$"]) return `\\${s}`;
        return s;
      }).join("");
    }
    if (str.indexOf("$") < 0) return str;
    return str.split("").map((s) => {
      if (s.codePointAt(0) === Codepoint.CODES["$"]) return "$$";
      return s;
    }).join("");
  }
  /**
  *
  * @param {import('./index.js').RE2JS} pattern
  * @param {string|number[]|Uint8Array|MatcherInputBase} input
  */
  constructor(pattern, input) {
    if (pattern === null) throw new Error("pattern is null");
    this.patternInput = pattern;
    const re2 = this.patternInput.re2();
    this.patternGroupCount = re2.numberOfCapturingGroups();
    this.groups = [];
    this.namedGroups = re2.namedGroups;
    this.hasNamedGroups = Object.keys(this.namedGroups).length > 0;
    this.numberOfInstructions = re2.numberOfInstructions();
    this.lookbehindState = null;
    this.prefilterState = null;
    if (input instanceof MatcherInputBase) this.resetMatcherInput(input);
    else if (Utils.isByteArray(input)) this.resetMatcherInput(MatcherInput.utf8(input));
    else this.resetMatcherInput(MatcherInput.utf16(input));
  }
  /**
  * Returns the {@code RE2JS} associated with this {@code Matcher}.
  * @returns {import('./index.js').RE2JS}
  */
  pattern() {
    return this.patternInput;
  }
  /**
  * Resets the {@code Matcher}, rewinding input and discarding any match information.
  *
  * @returns {Matcher} the {@code Matcher} itself, for chained method calls
  */
  reset() {
    if (this.prefilterState !== null) this.prefilterState.reset();
    return this.rewind();
  }
  /**
  * Rewinds the input and discards the match information, as reset() does, but keeps what is
  * known about the input.
  * @returns {Matcher}
  * @private
  */
  rewind() {
    this.matcherInputLength = this.matcherInput.length();
    this.appendPos = 0;
    this.hasMatch = false;
    this.hasGroups = false;
    this.anchorFlag = RE2Flags.UNANCHORED;
    return this;
  }
  /**
  * Resets the {@code Matcher} and changes the input.
  * @param {string|number[]|Uint8Array|MatcherInputBase} input
  * @returns {Matcher} the {@code Matcher} itself, for chained method calls
  */
  resetMatcherInput(input) {
    if (input === null) throw new Error("input is null");
    if (!(input instanceof MatcherInputBase)) {
      if (Utils.isByteArray(input)) input = MatcherInput.utf8(input);
      else input = MatcherInput.utf16(input);
    }
    this.matcherInput = input;
    if (this.lookbehindState !== null) this.lookbehindState.reset();
    else this.lookbehindState = this.patternInput.re2().createLookbehindState();
    if (this.prefilterState !== null) this.prefilterState.reset();
    this.rewind();
    return this;
  }
  /**
  * Returns the start of the named group of the most recent match, or -1 if the group was not
  * matched.
  * @param {string|number} [group=0]
  * @returns {number}
  */
  start(group = 0) {
    if (Utils.isString(group)) {
      group = Utils.toText(group);
      const groupInt = this.namedGroups[group];
      if (!Number.isFinite(groupInt)) throw new RE2JSGroupException(`group '${group}' not found`);
      group = groupInt;
    }
    this.loadGroup(group);
    return this.groups[2 * group];
  }
  /**
  * Returns the end of the named group of the most recent match, or -1 if the group was not
  * matched.
  * @param {string|number} [group=0]
  * @returns {number}
  */
  end(group = 0) {
    if (Utils.isString(group)) {
      group = Utils.toText(group);
      const groupInt = this.namedGroups[group];
      if (!Number.isFinite(groupInt)) throw new RE2JSGroupException(`group '${group}' not found`);
      group = groupInt;
    }
    this.loadGroup(group);
    return this.groups[2 * group + 1];
  }
  /**
  * Returns the program size of this pattern.
  *
  * <p>
  * Similar to the C++ implementation, the program size is a very approximate measure of a regexp's
  * "cost". Larger numbers are more expensive than smaller numbers.
  * </p>
  *
  * @returns {number} the program size of this pattern
  */
  programSize() {
    return this.numberOfInstructions;
  }
  /**
  * Returns the named group of the most recent match, or {@code null} if the group was not matched.
  * @param {string|number} [group=0]
  * @returns {string|null}
  */
  group(group = 0) {
    if (Utils.isString(group)) {
      group = Utils.toText(group);
      const groupInt = this.namedGroups[group];
      if (!Number.isFinite(groupInt)) throw new RE2JSGroupException(`group '${group}' not found`);
      group = groupInt;
    }
    const start = this.start(group);
    const end = this.end(group);
    if (start < 0 && end < 0) return null;
    return this.substring(start, end);
  }
  /**
  * Returns a dictionary map of all named capturing groups and their matched values.
  * If a group was not matched, its value will be `null`.
  * @returns {Record<string, string|null>}
  */
  getNamedGroups() {
    if (!this.hasMatch) throw new RE2JSGroupException("perhaps no match attempted");
    const result = /* @__PURE__ */ Object.create(null);
    for (const name of Object.keys(this.namedGroups)) result[name] = this.group(name);
    return result;
  }
  /**
  * Returns the number of subgroups in this pattern.
  *
  * @returns {number} the number of subgroups; the overall match (group 0) does not count
  */
  groupCount() {
    return this.patternGroupCount;
  }
  /**
  * Helper: finds subgroup information if needed for group.
  * @param {number} group
  * @private
  */
  loadGroup(group) {
    if (!Number.isInteger(group) || group < 0 || group > this.patternGroupCount) throw new RE2JSGroupException(`Group index out of bounds: ${Utils.describe(group)}`);
    if (!this.hasMatch) throw new RE2JSGroupException("perhaps no match attempted");
    if (group === 0 || this.hasGroups) return;
    const groups = this.patternInput.re2().submatches(this.matcherInput, this.groups[0], this.groups[1], this.matcherInputLength, this.anchorFlag, 1 + this.patternGroupCount, this.lookbehindState);
    if (groups === null) throw new RE2JSGroupException("inconsistency in matching group data");
    this.groups = groups;
    this.hasGroups = true;
  }
  /**
  * Matches the entire input against the pattern (anchored start and end). If there is a match,
  * {@code matches} sets the match state to describe it.
  *
  * @returns {boolean} true if the entire input matches the pattern
  */
  matches() {
    return this.genMatch(0, RE2Flags.ANCHOR_BOTH);
  }
  /**
  * Matches the beginning of input against the pattern (anchored start). If there is a match,
  * {@code lookingAt} sets the match state to describe it.
  *
  * @returns {boolean} true if the beginning of the input matches the pattern
  */
  lookingAt() {
    return this.genMatch(0, RE2Flags.ANCHOR_START);
  }
  /**
  * Matches the input against the pattern (unanchored), starting at a specified position. If there
  * is a match, {@code find} sets the match state to describe it.
  *
  * @param {number|null} [start=null] the input position where the search begins
  * @returns {boolean} if it finds a match
  * @throws IndexOutOfBoundsException if start is not a valid input position
  */
  find(start = null) {
    if (start !== null) {
      if (!Number.isInteger(start) || start < 0 || start > this.matcherInputLength) throw new RE2JSGroupException(`start index out of bounds: ${Utils.describe(start)}`);
      this.rewind();
      return this.genMatch(start, 0);
    }
    start = 0;
    if (this.hasMatch) {
      start = this.groups[1];
      if (this.groups[0] === this.groups[1]) {
        const r = (this.matcherInput.isUTF16Encoding() ? MachineInput.fromUTF16(this.matcherInput.asCharSequence(), 0, this.matcherInputLength) : MachineInput.fromUTF8(this.matcherInput.asBytes(), 0, this.matcherInputLength)).step(start);
        if (r < 0) start++;
        else start += r & 7;
      }
    }
    return this.genMatch(start, RE2Flags.UNANCHORED);
  }
  /**
  * Helper: does match starting at start, with RE2 anchor flag.
  * @param {number} startByte
  * @param {number} anchor
  * @returns {boolean}
  * @private
  */
  genMatch(startByte, anchor2) {
    if (startByte > 0 && this.prefilterState === null) this.prefilterState = this.patternInput.re2().createPrefilterState();
    const res = this.patternInput.re2().matchMachineInput(this.matcherInput, startByte, this.matcherInputLength, anchor2, 1, this.lookbehindState, this.prefilterState);
    if (!res[0]) {
      this.hasMatch = false;
      return false;
    }
    this.groups = res[1];
    this.hasMatch = true;
    this.hasGroups = this.patternGroupCount === 0;
    this.anchorFlag = anchor2;
    return true;
  }
  /**
  * Helper: return substring for [start, end).
  * @param {number} start
  * @param {number} end
  * @returns {string}
  */
  substring(start, end) {
    if (this.matcherInput.isUTF8Encoding()) return Utils.utf8ByteArrayToString(this.matcherInput.asBytes().slice(start, end));
    return this.matcherInput.asCharSequence().substring(start, end).toString();
  }
  /**
  * Helper for Pattern: return input length.
  * @returns {number}
  */
  inputLength() {
    return this.matcherInputLength;
  }
  /**
  * Appends to result two strings: the text from the append position up to the beginning of the
  * most recent match, and then the replacement with submatch groups substituted for references to
  * them. It advances the append position to where the most recent match ended.
  *
  * By default the replacement is expanded as by String.prototype.replace (see
  * appendReplacementInternalJs). In Java mode it follows re2j / java.util.regex: $n takes as
  * many digits as still form a valid group number, ${name} is a named group, and a backslash
  * escapes the next character (so "\\$" in a JS string literal inserts a literal $).
  *
  * @param {string} replacement the replacement string
  * @param {boolean} [javaMode=false] activate java mode (different behaviour for capture groups and special characters)
  * @returns {string}
  * @throws IllegalStateException if there was no most recent match
  * @throws IndexOutOfBoundsException in Java mode, if replacement refers to an invalid group
  * @private
  */
  appendReplacement(replacement, javaMode = false) {
    if (typeof replacement !== "string") {
      Utils.checkString(replacement, "The replacement");
      replacement = Utils.toText(replacement);
    }
    let res = "";
    const s = this.start();
    const e = this.end();
    if (this.appendPos < s) res += this.substring(this.appendPos, s);
    this.appendPos = e;
    res += javaMode ? this.appendReplacementInternalJava(replacement) : this.appendReplacementInternalJs(replacement);
    return res;
  }
  /**
  * @param {string} replacement - the replacement string
  * @returns {string}
  * @private
  */
  appendReplacementInternalJava(replacement) {
    let res = "";
    let last = 0;
    const m2 = replacement.length;
    let i = 0;
    while (i < m2) {
      const cCode = replacement.codePointAt(i);
      if (cCode === Codepoint.CODES["\\"]) {
        if (last < i) res += replacement.substring(last, i);
        i++;
        if (i >= m2) throw new RE2JSGroupException("character to be escaped is missing");
        last = i;
        i++;
        continue;
      }
      if (cCode === Codepoint.CODES["$"]) {
        if (last < i) res += replacement.substring(last, i);
        if (i + 1 >= m2) throw new RE2JSGroupException("Illegal group reference: group index is missing");
        const nextCode = replacement.codePointAt(i + 1);
        if (Codepoint.CODES["0"] <= nextCode && nextCode <= Codepoint.CODES["9"]) {
          let n3 = nextCode - Codepoint.CODES["0"];
          let j2 = i + 2;
          for (; j2 < m2; j2++) {
            const digit = replacement.codePointAt(j2);
            if (digit < Codepoint.CODES["0"] || digit > Codepoint.CODES["9"] || n3 * 10 + digit - Codepoint.CODES["0"] > this.patternGroupCount) break;
            n3 = n3 * 10 + digit - Codepoint.CODES["0"];
          }
          if (n3 > this.patternGroupCount) throw new RE2JSGroupException(`n > number of groups: ${n3}`);
          const group = this.group(n3);
          if (group !== null) res += group;
          i = j2;
          last = i;
        } else if (nextCode === Codepoint.CODES["{"]) {
          let j2 = i + 2;
          while (j2 < m2 && replacement.codePointAt(j2) !== Codepoint.CODES["}"]) j2++;
          if (j2 >= m2) throw new RE2JSGroupException("named capture group is missing trailing '}'");
          const groupName = replacement.substring(i + 2, j2);
          const groupVal = this.group(groupName);
          if (groupVal !== null) res += groupVal;
          i = j2 + 1;
          last = i;
        } else throw new RE2JSGroupException("Illegal group reference");
        continue;
      }
      i++;
    }
    if (last < m2) res += replacement.substring(last, m2);
    return res;
  }
  /**
  * Expands |replacement| for the current match by the rules of String.prototype.replace
  * (ECMAScript GetSubstitution): $$ is "$", $& the match, $` the text before it, $' the text
  * after it, $n and $nn a group (two digits only when they form a valid group number, so with
  * one group "$10" is group 1 then "0"; an unmatched group is empty), and $<name> a named group
  * (empty when no such group), only when the pattern has named groups. Anything else, such as
  * "$0" or "$<" without a closing ">", is kept as is.
  * @param {string} replacement - the replacement string
  * @returns {string}
  * @private
  */
  appendReplacementInternalJs(replacement) {
    const isDigit = (c) => c >= 48 && c <= 57;
    const groupCount = this.patternGroupCount;
    let res = "";
    let i = 0;
    let noMoreGt = false;
    while (i < replacement.length) {
      const dollar = replacement.indexOf("$", i);
      if (dollar < 0) break;
      res += replacement.substring(i, dollar);
      i = dollar;
      const c = replacement.charCodeAt(i + 1);
      if (c === Codepoint.CODES["$"]) {
        res += "$";
        i += 2;
      } else if (c === Codepoint.CODES["&"]) {
        res += this.group(0);
        i += 2;
      } else if (c === Codepoint.CODES["`"]) {
        res += this.substring(0, this.start(0));
        i += 2;
      } else if (c === Codepoint.CODES["'"]) {
        res += this.substring(this.end(0), this.matcherInputLength);
        i += 2;
      } else if (isDigit(c)) {
        let digits = 1;
        let index2 = c - 48;
        const c2 = replacement.charCodeAt(i + 2);
        if (isDigit(c2) && index2 * 10 + c2 - 48 <= groupCount) {
          digits = 2;
          index2 = index2 * 10 + c2 - 48;
        }
        if (index2 >= 1 && index2 <= groupCount) {
          const group = this.group(index2);
          if (group !== null) res += group;
        } else res += replacement.substring(i, i + 1 + digits);
        i += 1 + digits;
      } else if (c === Codepoint.CODES["<"] && this.hasNamedGroups) {
        const gt = noMoreGt ? -1 : replacement.indexOf(">", i + 2);
        if (gt < 0) {
          noMoreGt = true;
          res += "$<";
          i += 2;
        } else {
          const name = replacement.substring(i + 2, gt);
          if (Object.hasOwn(this.namedGroups, name)) {
            const group = this.group(name);
            if (group !== null) res += group;
          }
          i = gt + 1;
        }
      } else {
        res += "$";
        i += 1;
      }
    }
    return res + replacement.substring(i);
  }
  /**
  * Return the substring of the input from the append position to the end of the
  * input.
  * @returns {string}
  */
  appendTail() {
    return this.substring(this.appendPos, this.matcherInputLength);
  }
  /**
  * Returns the input with all matches replaced by {@code replacement}, interpreted as for
  * {@code appendReplacement}.
  *
  * @param {string|((...args: any[]) => string)} replacement - the replacement string or a replacer function
  * @param {boolean} [javaMode=false] - activate java mode (different behaviour for capture groups and special characters)
  * @returns {string} the input string with the matches replaced
  * @throws IndexOutOfBoundsException if replacement refers to an invalid group and javaMode is true
  */
  replaceAll(replacement, javaMode = false) {
    return this.replace(replacement, true, javaMode);
  }
  /**
  * Returns the input with the first match replaced by {@code replacement}, interpreted as for
  * {@code appendReplacement}.
  *
  * @param {string|((...args: any[]) => string)} replacement - the replacement string or a replacer function
  * @param {boolean} [javaMode=false] - activate java mode (different behaviour for capture groups and special characters)
  * @returns {string} the input string with the first match replaced
  * @throws IndexOutOfBoundsException if replacement refers to an invalid group and javaMode is true
  */
  replaceFirst(replacement, javaMode = false) {
    return this.replace(replacement, false, javaMode);
  }
  /**
  * Helper: replaceAll/replaceFirst hybrid.
  * @param {string|((...args: any[]) => string)} replacement - the replacement string or a replacer function
  * @param {boolean} [all=true] - replace all matches
  * @param {boolean} [javaMode=false] - activate java mode (different behaviour for capture groups and special characters)
  * @returns {string}
  * @private
  */
  replace(replacement, all = true, javaMode = false) {
    Utils.checkReplacement(replacement);
    let res = "";
    this.reset();
    const isFunc = typeof replacement === "function";
    const template = isFunc ? "" : Utils.toText(replacement);
    let originalInput = null;
    if (isFunc) {
      if (this.groupCount() >= Matcher2.MAX_REPLACER_ARGS) throw new RE2JSGroupException("Too many capture groups to safely invoke replacer function");
      originalInput = this.matcherInput.isUTF8Encoding() ? this.matcherInput.asGiven() : this.matcherInput.asCharSequence();
    }
    while (this.find()) {
      res += isFunc ? this.appendReplacementFunc(replacement, originalInput) : this.appendReplacement(template, javaMode);
      if (!all) break;
    }
    res += this.appendTail();
    return res;
  }
  /**
  * Evaluates a replacer function for the current match and appends the result,
  * along with any un-matched preceding text, advancing the append position.
  * @param {Function} replacer - the replacer function
  * @param {string|Uint8Array|number[]} originalInput - the cached original input reference
  * @returns {string} the evaluated string to append
  * @private
  */
  appendReplacementFunc(replacer, originalInput) {
    let res = "";
    const s = this.start();
    const e = this.end();
    if (this.appendPos < s) res += this.substring(this.appendPos, s);
    this.appendPos = e;
    const args = this.matchArray();
    args.push(s, originalInput);
    if (this.hasNamedGroups) args.push(this.namedGroupsObject());
    res += String(replacer(...args));
    return res;
  }
  /**
  * The match and its groups, as the elements of a JS RegExpExecArray: undefined for a group that
  * did not take part in the match. Used by exec(), matchAll() and replacer functions.
  * @returns {Array<string|undefined>}
  * @private
  */
  matchArray() {
    const result = [this.group(0)];
    for (let i = 1; i <= this.patternGroupCount; i++) {
      const group = this.group(i);
      result.push(group === null ? void 0 : group);
    }
    return result;
  }
  /**
  * The named groups, as the groups property of a JS RegExpExecArray: an object without a
  * prototype mapping each name to its group (undefined when it did not take part in the match),
  * or undefined when the pattern has no named groups.
  * @returns {Record<string, string|undefined>|undefined}
  * @private
  */
  namedGroupsObject() {
    if (!this.hasNamedGroups) return;
    const result = this.getNamedGroups();
    for (const name in result) if (result[name] === null) result[name] = void 0;
    return result;
  }
};
var Inst = class Inst2 {
  static ALT = 1;
  static ALT_MATCH = 2;
  static CAPTURE = 3;
  static EMPTY_WIDTH = 4;
  static FAIL = 5;
  static MATCH = 6;
  static NOP = 7;
  static RUNE = 8;
  static RUNE1 = 9;
  static RUNE_ANY = 10;
  static RUNE_ANY_NOT_NL = 11;
  static LB_WRITE = 12;
  static LB_CHECK = 13;
  static isRuneOp(op) {
    return Inst2.RUNE <= op && op <= Inst2.RUNE_ANY_NOT_NL;
  }
  static escapeRunes(runes) {
    let out = '"';
    for (let rune of runes) out += Utils.escapeRune(rune);
    out += '"';
    return out;
  }
  constructor(op) {
    this.op = op;
    this.out = 0;
    this.arg = 0;
    this.runes = Utils.EMPTY_RUNES;
    this.next = null;
  }
  matchRune(r) {
    if (this.runes.length === 1) {
      const r0 = this.runes[0];
      if ((this.arg & RE2Flags.FOLD_CASE) !== 0) return Unicode.equalsIgnoreCase(r0, r);
      return r === r0;
    }
    const len = this.runes.length;
    if (len === 0) return false;
    if (len === 2 || len === 4 || len === 6 || len === 8) {
      for (let j2 = 0; j2 < len; j2 += 2) {
        if (r < this.runes[j2]) return false;
        if (r <= this.runes[j2 + 1]) return true;
      }
      return false;
    }
    let base = 0;
    let n3 = len >> 1;
    while (n3 > 1) {
      const half = n3 >> 1;
      base += this.runes[base + half << 1] <= r ? half : 0;
      n3 -= half;
    }
    base += this.runes[base << 1] <= r ? 1 : 0;
    const m2 = base - 1;
    return m2 >= 0 && r <= this.runes[m2 << 1 | 1];
  }
  matchRunePos(r) {
    if (this.runes.length === 1) {
      const r0 = this.runes[0];
      if ((this.arg & RE2Flags.FOLD_CASE) !== 0) return Unicode.equalsIgnoreCase(r0, r) ? 0 : -1;
      return r === r0 ? 0 : -1;
    }
    const len = this.runes.length;
    if (len === 0) return -1;
    if (len === 2 || len === 4 || len === 6 || len === 8) {
      for (let j2 = 0; j2 < len; j2 += 2) {
        if (r < this.runes[j2]) return -1;
        if (r <= this.runes[j2 + 1]) return Math.floor(j2 / 2);
      }
      return -1;
    }
    let base = 0;
    let n3 = len >> 1;
    while (n3 > 1) {
      const half = n3 >> 1;
      base += this.runes[base + half << 1] <= r ? half : 0;
      n3 -= half;
    }
    base += this.runes[base << 1] <= r ? 1 : 0;
    const m2 = base - 1;
    return m2 >= 0 && r <= this.runes[m2 << 1 | 1] ? m2 : -1;
  }
  /**
  *
  * @returns {string}
  */
  toString() {
    switch (this.op) {
      case Inst2.ALT:
        return `alt -> ${this.out}, ${this.arg}`;
      case Inst2.ALT_MATCH:
        return `altmatch -> ${this.out}, ${this.arg}`;
      case Inst2.CAPTURE:
        return `cap ${this.arg} -> ${this.out}`;
      case Inst2.EMPTY_WIDTH:
        return `empty ${this.arg} -> ${this.out}`;
      case Inst2.MATCH:
        return `match${this.arg !== 0 ? ` ${this.arg}` : ""}`;
      case Inst2.FAIL:
        return "fail";
      case Inst2.NOP:
        return `nop -> ${this.out}`;
      case Inst2.LB_WRITE:
        return `lbwrite ${this.arg} -> ${this.out}`;
      case Inst2.LB_CHECK:
        return `lbcheck ${this.arg} -> ${this.out}`;
      case Inst2.RUNE:
        if (this.runes === null) return "rune <null>";
        return [
          "rune ",
          Inst2.escapeRunes(this.runes),
          (this.arg & RE2Flags.FOLD_CASE) !== 0 ? "/i" : "",
          " -> ",
          this.out
        ].join("");
      case Inst2.RUNE1:
        return `rune1 ${Inst2.escapeRunes(this.runes)} -> ${this.out}`;
      case Inst2.RUNE_ANY:
        return `any -> ${this.out}`;
      case Inst2.RUNE_ANY_NOT_NL:
        return `anynotnl -> ${this.out}`;
      default:
        throw new Error("unhandled case in Inst.toString");
    }
  }
};
var Queue = class Queue2 {
  constructor(numInst) {
    this.sparse = new Int32Array(numInst);
    this.densePcs = new Int32Array(numInst);
    this.denseCaps = null;
    this.threadOf = new Int32Array(numInst);
    this.threads = 0;
    this.size = 0;
    this.ncap = 0;
    this.mainThreads = 0;
  }
  static INITIAL_THREADS = 32;
  init(ncap) {
    this.ncap = ncap;
    const needed = Math.min(this.densePcs.length, Queue2.INITIAL_THREADS) * ncap;
    if (!this.denseCaps || this.denseCaps.length < needed) this.denseCaps = new Int32Array(needed);
  }
  growCaps(needed) {
    const limit = this.densePcs.length * this.ncap;
    const grown2 = new Int32Array(Math.min(limit, Math.max(needed, 2 * this.denseCaps.length)));
    grown2.set(this.denseCaps);
    this.denseCaps = grown2;
  }
  contains(pc) {
    const j2 = this.sparse[pc];
    return j2 < this.size && this.densePcs[j2] === pc;
  }
  isEmpty() {
    return this.size === 0;
  }
  add(pc) {
    const j2 = this.size++;
    this.sparse[pc] = j2;
    this.densePcs[j2] = pc;
    return j2;
  }
  clear() {
    this.size = 0;
    this.threads = 0;
    this.mainThreads = 0;
  }
  toString() {
    let out = "{";
    for (let i = 0; i < this.size; i++) {
      if (i !== 0) out += ", ";
      out += this.densePcs[i];
    }
    out += "}";
    return out;
  }
};
var LookbehindState = class {
  constructor(prog) {
    this.pos = -1;
    this.pcs = new Int32Array(prog.numInst());
    this.size = 0;
    this.lbTable = new Int32Array(prog.numLb + 1);
  }
  reset() {
    this.pos = -1;
    this.size = 0;
  }
};
var Machine = class Machine2 {
  static MAX_LOOP_COPY = 32;
  static fromRE2(re2) {
    const m2 = new Machine2();
    m2.prog = re2.prog;
    m2.re2 = re2;
    m2.q0 = new Queue(m2.prog.numInst());
    m2.q1 = new Queue(m2.prog.numInst());
    m2.addStack = new Int32Array(2 * (m2.prog.numInst() + 1));
    m2.matched = false;
    m2.matchcap = new Int32Array(m2.prog.numCap < 2 ? 2 : m2.prog.numCap);
    m2.ncap = 0;
    return m2;
  }
  constructor() {
    this.prog = null;
    this.re2 = null;
    this.q0 = null;
    this.q1 = null;
    this.addStack = null;
    this.matched = false;
    this.matchcap = null;
    this.ncap = 0;
    this.lbTable = null;
  }
  init(ncap) {
    this.ncap = ncap;
    if (ncap > this.matchcap.length) this.matchcap = new Int32Array(ncap).fill(-1);
    else this.matchcap.fill(-1);
    this.q0.init(ncap);
    this.q1.init(ncap);
    if (this.prog.numLb > 0) {
      if (!this.lbTable || this.lbTable.length < this.prog.numLb + 1) this.lbTable = new Int32Array(this.prog.numLb + 1);
      this.lbTable.fill(-1);
    }
  }
  submatches() {
    if (this.ncap === 0) return Utils.emptyInts();
    return Utils.toArray(this.matchcap.subarray(0, this.ncap));
  }
  match(input, pos, anchor2, lbState = null) {
    const startCond = this.re2.cond;
    if (startCond === Utils.EMPTY_ALL) return false;
    if ((anchor2 === RE2Flags.ANCHOR_START || anchor2 === RE2Flags.ANCHOR_BOTH) && pos !== 0) return false;
    this.matched = false;
    this.matchcap.fill(-1);
    const hasLookbehinds = this.prog.numLb > 0;
    const matchStartPos = pos;
    let currentPos = pos;
    let resumeLookbehinds = false;
    if (hasLookbehinds) {
      if (lbState !== null && lbState.pos >= 0 && lbState.pos <= pos) {
        currentPos = lbState.pos;
        resumeLookbehinds = true;
      } else currentPos = 0;
    }
    let saveLookbehinds = hasLookbehinds && lbState !== null;
    let runq = this.q0;
    let nextq = this.q1;
    let r = input.step(currentPos);
    let rune = r >> 3;
    let width = r & 7;
    let rune1 = -1;
    let width1 = 0;
    if (r !== MachineInputBase.EOF()) {
      r = input.step(currentPos + width);
      rune1 = r >> 3;
      width1 = r & 7;
    }
    let flag = input.context(currentPos);
    if (hasLookbehinds) {
      if (resumeLookbehinds) this.restoreLookbehinds(lbState, runq, flag);
      else this.spawnLookbehinds(runq, currentPos, flag);
    }
    while (true) {
      if (runq.mainThreads === 0) {
        if ((startCond & Utils.EMPTY_BEGIN_TEXT) !== 0 && currentPos !== 0) break;
        if (anchor2 !== RE2Flags.UNANCHORED && currentPos > matchStartPos) break;
        if (this.matched) break;
        if (this.prog.numLb === 0 && runq.isEmpty() && !(this.re2.prefix.length === 0) && rune1 !== this.re2.prefixRune && input.canCheckPrefix()) {
          const advance = input.index(this.re2, currentPos);
          if (advance < 0) break;
          currentPos += advance;
          r = input.step(currentPos);
          rune = r >> 3;
          width = r & 7;
          r = input.step(currentPos + width);
          rune1 = r >> 3;
          width1 = r & 7;
          flag = input.context(currentPos);
        }
      }
      if (currentPos >= matchStartPos) {
        if (saveLookbehinds) {
          this.saveLookbehinds(lbState, runq, currentPos);
          saveLookbehinds = false;
        }
        if (!this.matched && (currentPos === matchStartPos || anchor2 === RE2Flags.UNANCHORED)) {
          if (this.ncap > 0) this.matchcap[0] = currentPos;
          this.add(runq, this.prog.start, currentPos, this.matchcap, 0, flag);
        }
      }
      const nextPos = currentPos + width;
      flag = input.context(nextPos);
      this.step(runq, nextq, currentPos, nextPos, rune, flag, anchor2, currentPos === input.endPos());
      if (width === 0) break;
      if (this.ncap === 0 && this.matched) break;
      currentPos += width;
      rune = rune1;
      width = width1;
      if (rune !== -1) {
        r = input.step(currentPos + width);
        rune1 = r >> 3;
        width1 = r & 7;
      }
      const tmpq = runq;
      runq = nextq;
      nextq = tmpq;
    }
    runq.clear();
    nextq.clear();
    return this.matched;
  }
  matchSet(input, pos, anchor2) {
    const startCond = this.re2.cond;
    if (startCond === Utils.EMPTY_ALL) return [];
    if ((anchor2 === RE2Flags.ANCHOR_START || anchor2 === RE2Flags.ANCHOR_BOTH) && pos !== 0) return [];
    let currentPos = this.prog.numLb > 0 ? 0 : pos;
    let matchStartPos = pos;
    let runq = this.q0;
    let nextq = this.q1;
    let r = input.step(currentPos);
    let rune = r >> 3;
    let width = r & 7;
    let rune1 = -1;
    let width1 = 0;
    if (r !== MachineInputBase.EOF()) {
      r = input.step(currentPos + width);
      rune1 = r >> 3;
      width1 = r & 7;
    }
    let flag = currentPos === 0 ? Utils.emptyOpContext(-1, rune) : input.context(currentPos);
    const matches = /* @__PURE__ */ new Set();
    if (this.prog.numLb > 0) this.spawnLookbehinds(runq, currentPos, flag);
    while (true) {
      if (runq.mainThreads === 0) {
        if ((startCond & Utils.EMPTY_BEGIN_TEXT) !== 0 && currentPos !== 0) break;
        if ((anchor2 === RE2Flags.ANCHOR_START || anchor2 === RE2Flags.ANCHOR_BOTH) && currentPos !== 0) break;
      }
      if (currentPos === 0 || anchor2 === RE2Flags.UNANCHORED) {
        if (currentPos >= matchStartPos) this.add(runq, this.prog.start, currentPos, this.matchcap, 0, flag);
      }
      const nextPos = currentPos + width;
      flag = input.context(nextPos);
      for (let j2 = 0; j2 < runq.size; j2++) {
        const pc = runq.densePcs[j2];
        const i = this.prog.inst[pc];
        if (i.op !== Inst.MATCH && !Inst.isRuneOp(i.op)) continue;
        const capOffset = runq.threadOf[j2] * this.ncap;
        let add = false;
        switch (i.op) {
          case Inst.MATCH:
            if (anchor2 === RE2Flags.ANCHOR_BOTH && currentPos !== input.endPos()) break;
            matches.add(i.arg);
            break;
          case Inst.RUNE:
            add = i.matchRune(rune);
            break;
          case Inst.RUNE1:
            add = rune === i.runes[0];
            break;
          case Inst.RUNE_ANY:
            add = true;
            break;
          case Inst.RUNE_ANY_NOT_NL:
            add = rune !== 10;
            break;
          default:
            continue;
        }
        if (add) this.add(nextq, i.out, nextPos, runq.denseCaps, capOffset, flag);
      }
      runq.clear();
      if (width === 0) break;
      currentPos += width;
      rune = rune1;
      width = width1;
      if (rune !== -1) {
        r = input.step(currentPos + width);
        rune1 = r >> 3;
        width1 = r & 7;
      }
      const tmpq = runq;
      runq = nextq;
      nextq = tmpq;
    }
    nextq.clear();
    return Array.from(matches).sort((a, b2) => a - b2);
  }
  step(runq, nextq, pos, nextPos, c, nextCond, anchor2, atEnd) {
    const longest = this.re2.longest;
    for (let j2 = 0; j2 < runq.size; j2++) {
      const pc = runq.densePcs[j2];
      const i = this.prog.inst[pc];
      if (i.op !== Inst.MATCH && !Inst.isRuneOp(i.op)) continue;
      const capOffset = runq.threadOf[j2] * this.ncap;
      if (longest && this.matched && this.ncap > 0 && this.matchcap[0] < runq.denseCaps[capOffset]) continue;
      let add = false;
      switch (i.op) {
        case Inst.MATCH:
          if (anchor2 === RE2Flags.ANCHOR_BOTH && !atEnd) break;
          if (this.ncap > 0 && (!longest || !this.matched || this.matchcap[1] < pos)) {
            runq.denseCaps[capOffset + 1] = pos;
            this.copyCaps(this.matchcap, 0, runq.denseCaps, capOffset);
          }
          if (!longest) runq.size = 0;
          this.matched = true;
          break;
        case Inst.RUNE:
          add = i.matchRune(c);
          break;
        case Inst.RUNE1:
          add = c === i.runes[0];
          break;
        case Inst.RUNE_ANY:
          add = true;
          break;
        case Inst.RUNE_ANY_NOT_NL:
          add = c !== 10;
          break;
        default:
          continue;
      }
      if (add) this.add(nextq, i.out, nextPos, runq.denseCaps, capOffset, nextCond);
    }
    runq.clear();
  }
  spawnLookbehinds(q2, pos, flag) {
    for (let i = 0; i < this.prog.lbStarts.length; i++) this.add(q2, this.prog.lbStarts[i], pos, this.matchcap, 0, flag);
  }
  restoreLookbehinds(lbState, q2, flag) {
    this.lbTable.set(lbState.lbTable);
    for (let j2 = 0; j2 < lbState.size; j2++) this.add(q2, lbState.pcs[j2], lbState.pos, this.matchcap, 0, flag);
  }
  saveLookbehinds(lbState, q2, pos) {
    let size = 0;
    for (let j2 = 0; j2 < q2.size; j2++) {
      const pc = q2.densePcs[j2];
      if (this.prog.lbInst[pc] === 1 && Inst.isRuneOp(this.prog.inst[pc].op)) lbState.pcs[size++] = pc;
    }
    lbState.size = size;
    lbState.pos = pos;
    lbState.lbTable.set(this.lbTable);
  }
  copyCaps(dst, dstOffset, src, srcOffset) {
    const ncap = this.ncap;
    if (ncap > Machine2.MAX_LOOP_COPY) {
      dst.set(src.subarray(srcOffset, srcOffset + ncap), dstOffset);
      return;
    }
    for (let c = 0; c < ncap; c++) dst[dstOffset + c] = src[srcOffset + c];
  }
  add(q2, pc, pos, capArray, capOffset, cond) {
    const stk = this.addStack;
    let nstk = 0;
    for (; ; ) {
      while (pc !== 0 && !q2.contains(pc)) {
        const d = q2.add(pc);
        const inst = this.prog.inst[pc];
        switch (inst.op) {
          case Inst.FAIL:
            pc = 0;
            break;
          case Inst.ALT:
          case Inst.ALT_MATCH:
            stk[nstk++] = inst.arg;
            stk[nstk++] = 0;
            pc = inst.out;
            break;
          case Inst.EMPTY_WIDTH:
            pc = (inst.arg & ~cond) === 0 ? inst.out : 0;
            break;
          case Inst.NOP:
            pc = inst.out;
            break;
          case Inst.CAPTURE:
            if (inst.arg < this.ncap) {
              stk[nstk++] = -inst.arg - 1;
              stk[nstk++] = capArray[capOffset + inst.arg];
              capArray[capOffset + inst.arg] = pos;
            }
            pc = inst.out;
            break;
          case Inst.LB_WRITE:
            this.lbTable[Math.abs(inst.arg)] = pos;
            pc = inst.out;
            break;
          case Inst.LB_CHECK:
            if (inst.arg > 0) pc = this.lbTable[inst.arg] === pos ? inst.out : 0;
            else pc = this.lbTable[-inst.arg] !== pos ? inst.out : 0;
            break;
          case Inst.MATCH:
          case Inst.RUNE:
          case Inst.RUNE1:
          case Inst.RUNE_ANY:
          case Inst.RUNE_ANY_NOT_NL:
            if (this.prog.lbInst[pc] === 0) q2.mainThreads++;
            if (this.ncap > 0) {
              const destOffset = q2.threads * this.ncap;
              q2.threadOf[d] = q2.threads++;
              if (destOffset + this.ncap > q2.denseCaps.length) q2.growCaps(destOffset + this.ncap);
              this.copyCaps(q2.denseCaps, destOffset, capArray, capOffset);
            }
            pc = 0;
            break;
          default:
            throw new RE2JSInternalException("unhandled");
        }
      }
      if (nstk === 0) return;
      nstk -= 2;
      const entry = stk[nstk];
      if (entry < 0) {
        capArray[capOffset - entry - 1] = stk[nstk + 1];
        pc = 0;
      } else pc = entry;
    }
  }
};
var hashState = (pcs, flag, ids) => {
  let h = -2128831035;
  for (let i = 0; i < pcs.length; i++) {
    h ^= pcs[i];
    h = Math.imul(h, 16777619);
  }
  h ^= flag;
  h = Math.imul(h, 16777619);
  for (let i = 0; i < ids.length; i++) {
    h ^= ids[i];
    h = Math.imul(h, 16777619);
  }
  return h;
};
var arraysEqual = (a, b2) => {
  if (a.length !== b2.length) return false;
  for (let i = 0; i < a.length; i++) if (a[i] !== b2[i]) return false;
  return true;
};
var isState = (state, pcs, flag, ids) => state.flag === flag && arraysEqual(state.nfaStates, pcs) && arraysEqual(state.matchIDs, ids);
var NO_IDS = [];
var END_TEXT = -1;
var DFAState = class {
  constructor(nfaStates, flag, matchIDs) {
    this.nfaStates = nfaStates;
    this.flag = flag;
    this.isMatch = (flag & DFA.FLAG_MATCH) !== 0;
    this.matchIDs = matchIDs;
    this.next = null;
    this.nextAnchored = null;
  }
};
var DFA = class DFA2 {
  static FLAG_EMPTY_MASK = 255;
  static FLAG_MATCH = 256;
  static FLAG_LAST_WORD = 512;
  static FLAG_NEED_SHIFT = 16;
  static STATE_OVERHEAD = 150;
  static ARRAY_OVERHEAD = 40;
  static ELEMENT_SIZE = 8;
  static TABLE_OVERHEAD = 48;
  static PROGRESS_PER_STATE = 10;
  static TABLE_ENTRIES_PER_INST = 80;
  static TABLE_UNIT = 2048;
  constructor(prog, maxMem = 8388608) {
    this.prog = prog;
    this.maxMem = maxMem;
    this.stateCache = /* @__PURE__ */ new Map();
    this.stateCount = 0;
    this.startStates = /* @__PURE__ */ new Map();
    this.failed = false;
    for (let pc = 0; pc < prog.numInst(); pc++) {
      const op = prog.getInst(pc).op;
      if (op === Inst.LB_WRITE || op === Inst.LB_CHECK) {
        this.failed = true;
        break;
      }
    }
    this.computeRuneClasses();
    this.stateBudget = maxMem;
    this.memBudget = maxMem;
    this.tableUnits = 0;
    const room = this.stateBudget - DFA2.stateCost(NO_IDS, NO_IDS) - this.tableCost();
    this.stateLimit = Math.floor(room / DFA2.ELEMENT_SIZE);
  }
  tableCost() {
    return DFA2.TABLE_OVERHEAD + DFA2.ELEMENT_SIZE * (this.numClasses + 1);
  }
  computeRuneClasses() {
    const bounds = /* @__PURE__ */ new Set();
    const tables = /* @__PURE__ */ new Set();
    const addRange = (lo, hi) => {
      bounds.add(lo);
      bounds.add(hi + 1);
    };
    for (let pc = 0; pc < this.prog.numInst(); pc++) {
      const inst = this.prog.getInst(pc);
      switch (inst.op) {
        case Inst.RUNE:
        case Inst.RUNE1:
          if (inst.runes.length === 1) {
            addRange(inst.runes[0], inst.runes[0]);
            if ((inst.arg & RE2Flags.FOLD_CASE) !== 0) for (let f = Unicode.simpleFold(inst.runes[0]); f !== inst.runes[0]; f = Unicode.simpleFold(f)) addRange(f, f);
          } else if (!tables.has(inst.runes)) {
            tables.add(inst.runes);
            for (let j2 = 0; j2 < inst.runes.length; j2 += 2) addRange(inst.runes[j2], inst.runes[j2 + 1]);
          }
          break;
        case Inst.RUNE_ANY_NOT_NL:
          addRange(10, 10);
          break;
        case Inst.EMPTY_WIDTH:
          if ((inst.arg & (Utils.EMPTY_BEGIN_LINE | Utils.EMPTY_END_LINE)) !== 0) addRange(10, 10);
          if ((inst.arg & (Utils.EMPTY_WORD_BOUNDARY | Utils.EMPTY_NO_WORD_BOUNDARY)) !== 0) {
            addRange(48, 57);
            addRange(65, 90);
            addRange(95, 95);
            addRange(97, 122);
          }
      }
    }
    bounds.delete(0);
    this.classBounds = Int32Array.from(bounds).sort();
    this.numClasses = this.classBounds.length + 1;
    const latin1Class = new Int32Array(Unicode.MAX_LATIN1 + 1);
    for (let r = 0; r <= Unicode.MAX_LATIN1; r++) latin1Class[r] = this.searchClass(r);
    this.latin1Class = latin1Class;
  }
  runeClass(r) {
    if (r <= Unicode.MAX_LATIN1) return this.latin1Class[r];
    return this.searchClass(r);
  }
  searchClass(r) {
    const bounds = this.classBounds;
    let lo = 0;
    let hi = bounds.length;
    while (lo < hi) {
      const mid = lo + hi >> 1;
      if (bounds[mid] <= r) lo = mid + 1;
      else hi = mid;
    }
    return lo;
  }
  closure(pcs, flag, limit = Infinity) {
    const closure = /* @__PURE__ */ new Set();
    const stack = Array.from(pcs);
    let needflags = 0;
    while (stack.length > 0) {
      const pc = stack.pop();
      if (pc === 0 || closure.has(pc)) continue;
      closure.add(pc);
      if (closure.size > limit) return null;
      const inst = this.prog.getInst(pc);
      switch (inst.op) {
        case Inst.ALT:
        case Inst.ALT_MATCH:
          stack.push(inst.out);
          stack.push(inst.arg);
          break;
        case Inst.NOP:
        case Inst.CAPTURE:
          stack.push(inst.out);
          break;
        case Inst.EMPTY_WIDTH:
          needflags |= inst.arg;
          if ((inst.arg & ~flag) === 0) stack.push(inst.out);
      }
    }
    return {
      pcs: Array.from(closure).sort((a, b2) => a - b2),
      needflags
    };
  }
  getState(pcs, flag, ids) {
    const hash2 = hashState(pcs, flag, ids);
    const cached2 = this.stateCache.get(hash2);
    if (cached2 instanceof DFAState) {
      if (isState(cached2, pcs, flag, ids)) return cached2;
    } else if (cached2 !== void 0) {
      for (let i = 0; i < cached2.length; i++) if (isState(cached2[i], pcs, flag, ids)) return cached2[i];
    }
    const cost = DFA2.stateCost(pcs, ids);
    if (this.memBudget < cost) return null;
    this.memBudget -= cost;
    const state = new DFAState(pcs, flag, ids);
    if (cached2 === void 0) this.stateCache.set(hash2, state);
    else if (cached2 instanceof DFAState) this.stateCache.set(hash2, [cached2, state]);
    else cached2.push(state);
    this.stateCount++;
    return state;
  }
  static stateCost(pcs, ids) {
    const idsCost = ids.length === 0 ? 0 : DFA2.ARRAY_OVERHEAD + DFA2.ELEMENT_SIZE * ids.length;
    return DFA2.STATE_OVERHEAD + DFA2.ELEMENT_SIZE * pcs.length + idsCost;
  }
  *cachedStates() {
    for (const cached2 of this.stateCache.values()) if (cached2 instanceof DFAState) yield cached2;
    else yield* cached2;
  }
  makeState(pcs, flag, ids) {
    const closure = this.closure(pcs, flag & DFA2.FLAG_EMPTY_MASK, this.stateLimit);
    if (closure === null) return null;
    let stateFlag = flag;
    if (closure.needflags === 0) stateFlag &= DFA2.FLAG_MATCH;
    stateFlag |= closure.needflags << DFA2.FLAG_NEED_SHIFT;
    return this.getState(closure.pcs, stateFlag, ids);
  }
  tableUnitsOf(state) {
    const unit = Math.max(DFA2.TABLE_UNIT, DFA2.TABLE_ENTRIES_PER_INST * state.nfaStates.length);
    return Math.ceil((this.numClasses + 1) / unit) - 1;
  }
  allocTable(state, anchor2) {
    const size = this.numClasses + 1;
    const cost = this.tableCost();
    if (this.memBudget < cost) return null;
    this.memBudget -= cost;
    this.tableUnits += this.tableUnitsOf(state);
    const table = new Array(size).fill(null);
    if (anchor2 === RE2Flags.UNANCHORED) state.next = table;
    else state.nextAnchored = table;
    return table;
  }
  clearCache() {
    this.stateCache.clear();
    this.stateCount = 0;
    this.tableUnits = 0;
    this.startStates.clear();
    this.memBudget = this.stateBudget;
  }
  resetCache(current) {
    this.clearCache();
    return this.getState(current.nfaStates, current.flag, current.matchIDs);
  }
  step(state, cls, rune, anchor2) {
    let table = anchor2 === RE2Flags.UNANCHORED ? state.next : state.nextAnchored;
    if (table !== null) {
      const cached2 = table[cls];
      if (cached2 !== null) return cached2;
    } else {
      table = this.allocTable(state, anchor2);
      if (table === null) return null;
    }
    const needflag = state.flag >>> DFA2.FLAG_NEED_SHIFT;
    const oldbeforeflag = state.flag & DFA2.FLAG_EMPTY_MASK;
    let beforeflag = oldbeforeflag;
    let afterflag = 0;
    if (rune === 10) {
      beforeflag |= Utils.EMPTY_END_LINE;
      afterflag |= Utils.EMPTY_BEGIN_LINE;
    }
    if (rune === END_TEXT) beforeflag |= Utils.EMPTY_END_LINE | Utils.EMPTY_END_TEXT;
    const islastword = (state.flag & DFA2.FLAG_LAST_WORD) !== 0;
    const isword = rune !== END_TEXT && Utils.isWordRune(rune);
    beforeflag |= isword === islastword ? Utils.EMPTY_NO_WORD_BOUNDARY : Utils.EMPTY_WORD_BOUNDARY;
    let pcs = state.nfaStates;
    if ((beforeflag & ~oldbeforeflag & needflag) !== 0) pcs = this.closure(pcs, beforeflag).pcs;
    const nextPCs = [];
    let ismatch = false;
    let ids = NO_IDS;
    for (let i = 0; i < pcs.length; i++) {
      const inst = this.prog.getInst(pcs[i]);
      if (inst.op === Inst.MATCH) {
        if (!ismatch) {
          ismatch = true;
          ids = [];
        }
        ids.push(inst.arg);
      } else if (rune !== END_TEXT && Inst.isRuneOp(inst.op) && inst.matchRune(rune)) nextPCs.push(inst.out);
    }
    if (ids.length > 1) ids.sort((a, b2) => a - b2);
    if (anchor2 === RE2Flags.UNANCHORED && rune !== END_TEXT) nextPCs.push(this.prog.start);
    let flag = afterflag;
    if (ismatch) flag |= DFA2.FLAG_MATCH;
    if (isword) flag |= DFA2.FLAG_LAST_WORD;
    const nextState = this.makeState(nextPCs, flag, ids);
    if (nextState === null) return null;
    table[cls] = nextState;
    return nextState;
  }
  start(input, pos) {
    const context = input.context(pos);
    let flags;
    if ((context & Utils.EMPTY_BEGIN_TEXT) !== 0) flags = Utils.EMPTY_BEGIN_TEXT | Utils.EMPTY_BEGIN_LINE;
    else if ((context & Utils.EMPTY_BEGIN_LINE) !== 0) flags = Utils.EMPTY_BEGIN_LINE;
    else {
      const r = input.step(pos);
      const nextIsWord = r >= 0 && Utils.isWordRune(r >> 3);
      flags = (context & Utils.EMPTY_WORD_BOUNDARY) !== 0 !== nextIsWord ? DFA2.FLAG_LAST_WORD : 0;
    }
    let state = this.startStates.get(flags);
    if (state === void 0) {
      state = this.makeState([this.prog.start], flags, NO_IDS);
      if (state === null && this.stateCount > 0) {
        this.clearCache();
        state = this.makeState([this.prog.start], flags, NO_IDS);
      }
      if (state === null) return null;
      this.startStates.set(flags, state);
    }
    return state;
  }
  stepOrReset(state, cls, rune, anchor2, pos, search) {
    let next = this.step(state, cls, rune, anchor2);
    if (next !== null) return next;
    const cached2 = this.stateCount + this.tableUnits;
    if (search.resetPos >= 0 && pos - search.resetPos < DFA2.PROGRESS_PER_STATE * cached2) return null;
    search.resetPos = pos;
    const restored = this.resetCache(state);
    if (restored === null) return null;
    next = this.step(restored, cls, rune, anchor2);
    return next;
  }
  run(input, pos, anchor2, state, onMatch) {
    const endPos = input.endPos();
    const latin1Class = this.latin1Class;
    const unanchored = anchor2 === RE2Flags.UNANCHORED;
    const search = { resetPos: -1 };
    let i = pos;
    while (i < endPos) {
      const r = input.step(i);
      const rune = r >> 3;
      const width = r & 7;
      if (width === 0) break;
      const cls = rune <= Unicode.MAX_LATIN1 ? latin1Class[rune] : this.runeClass(rune);
      const table = unanchored ? state.next : state.nextAnchored;
      let next = table !== null ? table[cls] : null;
      if (next === null) {
        next = this.stepOrReset(state, cls, rune, anchor2, i, search);
        if (next === null) return null;
      }
      state = next;
      if (state.isMatch && onMatch(state, false)) return true;
      if (!unanchored && state.nfaStates.length === 0) return false;
      i += width;
    }
    state = this.stepOrReset(state, this.numClasses, END_TEXT, anchor2, i, search);
    if (state === null) return null;
    return state.isMatch && onMatch(state, true);
  }
  match(input, pos, anchor2) {
    if (this.failed) return null;
    if ((anchor2 === RE2Flags.ANCHOR_START || anchor2 === RE2Flags.ANCHOR_BOTH) && pos !== 0) return false;
    const startState = this.start(input, pos);
    if (startState === null) return null;
    return this.run(input, pos, anchor2, startState, (state, atEnd) => anchor2 !== RE2Flags.ANCHOR_BOTH || atEnd);
  }
  matchSet(input, pos, anchor2) {
    if (this.failed) return null;
    if ((anchor2 === RE2Flags.ANCHOR_START || anchor2 === RE2Flags.ANCHOR_BOTH) && pos !== 0) return [];
    const startState = this.start(input, pos);
    if (startState === null) return null;
    const matches = /* @__PURE__ */ new Set();
    const collect = (state, atEnd) => {
      if (anchor2 !== RE2Flags.ANCHOR_BOTH || atEnd) for (let k = 0; k < state.matchIDs.length; k++) matches.add(state.matchIDs[k]);
      return false;
    };
    if (this.run(input, pos, anchor2, startState, collect) === null) return null;
    return Array.from(matches).sort((a, b2) => a - b2);
  }
};
var VISITED_BITS = 32;
var MAX_BACKTRACK_PROG = 500;
var INITIAL_JOB_CAPACITY = 256;
var MAX_BACKTRACK_VECTOR = 262144;
var BitState = class {
  constructor() {
    this.end = 0;
    this.cap = /* @__PURE__ */ new Int32Array(0);
    this.matchcap = /* @__PURE__ */ new Int32Array(0);
    this.ncap = 0;
    this.jobPc = new Int32Array(INITIAL_JOB_CAPACITY);
    this.jobArg = new Uint8Array(INITIAL_JOB_CAPACITY);
    this.jobPos = new Int32Array(INITIAL_JOB_CAPACITY);
    this.jobLen = 0;
    this.visited = /* @__PURE__ */ new Uint32Array(0);
  }
  reset(prog, end, ncap) {
    this.end = end;
    this.jobLen = 0;
    this.ncap = ncap;
    const visitedSize = prog.numInst() * (end + 1) + VISITED_BITS - 1 >>> 5;
    if (this.visited.length < visitedSize) this.visited = new Uint32Array(visitedSize);
    else this.visited.fill(0, 0, visitedSize);
    if (this.cap.length < ncap) this.cap = new Int32Array(ncap).fill(-1);
    else this.cap.fill(-1, 0, ncap);
    if (this.matchcap.length < ncap) this.matchcap = new Int32Array(ncap).fill(-1);
    else this.matchcap.fill(-1, 0, ncap);
  }
  shouldVisit(pc, pos) {
    const n3 = pc * (this.end + 1) + pos;
    const idx = n3 >>> 5;
    const mask = 1 << (n3 & 31);
    if ((this.visited[idx] & mask) !== 0) return false;
    this.visited[idx] |= mask;
    return true;
  }
  push(re2, pc, pos, arg) {
    if (re2.prog.getInst(pc).op !== Inst.FAIL && (arg || this.shouldVisit(pc, pos))) {
      if (this.jobLen >= this.jobPc.length) {
        const newSize = this.jobPc.length * 2;
        const newPc = new Int32Array(newSize);
        newPc.set(this.jobPc);
        this.jobPc = newPc;
        const newArg = new Uint8Array(newSize);
        newArg.set(this.jobArg);
        this.jobArg = newArg;
        const newPos = new Int32Array(newSize);
        newPos.set(this.jobPos);
        this.jobPos = newPos;
      }
      this.jobPc[this.jobLen] = pc;
      this.jobArg[this.jobLen] = arg ? 1 : 0;
      this.jobPos[this.jobLen] = pos;
      this.jobLen++;
    }
  }
  tryBacktrack(re2, input, pc, pos, anchor2) {
    const longest = re2.longest;
    this.push(re2, pc, pos, false);
    while (this.jobLen > 0) {
      this.jobLen--;
      let currentPc = this.jobPc[this.jobLen];
      let arg = this.jobArg[this.jobLen] === 1;
      let currentPos = this.jobPos[this.jobLen];
      let skipShouldVisit = true;
      while (true) {
        if (!skipShouldVisit) {
          if (!this.shouldVisit(currentPc, currentPos)) break;
        }
        skipShouldVisit = false;
        const inst = re2.prog.getInst(currentPc);
        switch (inst.op) {
          case Inst.FAIL:
            break;
          case Inst.ALT:
            if (arg) {
              arg = false;
              currentPc = inst.arg;
              continue;
            } else {
              this.push(re2, currentPc, currentPos, true);
              currentPc = inst.out;
              continue;
            }
          case Inst.ALT_MATCH: {
            const outInst = re2.prog.getInst(inst.out);
            if (Inst.isRuneOp(outInst.op)) {
              this.push(re2, inst.arg, currentPos, false);
              currentPc = inst.arg;
              currentPos = this.end;
              continue;
            }
            this.push(re2, inst.out, this.end, false);
            currentPc = inst.out;
            continue;
          }
          case Inst.RUNE: {
            const r = input.step(currentPos);
            if (r === MachineInputBase.EOF()) break;
            if (!inst.matchRune(r >> 3)) break;
            currentPos += r & 7;
            currentPc = inst.out;
            continue;
          }
          case Inst.RUNE1: {
            const r = input.step(currentPos);
            if (r === MachineInputBase.EOF()) break;
            if (r >> 3 !== inst.runes[0]) break;
            currentPos += r & 7;
            currentPc = inst.out;
            continue;
          }
          case Inst.RUNE_ANY_NOT_NL: {
            const r = input.step(currentPos);
            if (r === MachineInputBase.EOF()) break;
            if (r >> 3 === 10) break;
            currentPos += r & 7;
            currentPc = inst.out;
            continue;
          }
          case Inst.RUNE_ANY: {
            const r = input.step(currentPos);
            if (r === MachineInputBase.EOF()) break;
            currentPos += r & 7;
            currentPc = inst.out;
            continue;
          }
          case Inst.CAPTURE:
            if (arg) {
              this.cap[inst.arg] = currentPos;
              break;
            } else {
              if (inst.arg < this.ncap) {
                this.push(re2, currentPc, this.cap[inst.arg], true);
                this.cap[inst.arg] = currentPos;
              }
              currentPc = inst.out;
              continue;
            }
          case Inst.EMPTY_WIDTH: {
            const flag = input.context(currentPos);
            if ((inst.arg & ~flag) !== 0) break;
            currentPc = inst.out;
            continue;
          }
          case Inst.NOP:
            currentPc = inst.out;
            continue;
          case Inst.MATCH: {
            if (anchor2 === RE2Flags.ANCHOR_BOTH && currentPos !== this.end) break;
            if (this.ncap === 0) return true;
            if (this.ncap > 1) this.cap[1] = currentPos;
            const old = this.matchcap[1];
            if (old === -1 || longest && currentPos > 0 && currentPos > old) this.matchcap.set(this.cap);
            if (!longest) return true;
            if (currentPos === this.end) return true;
            break;
          }
          case Inst.LB_WRITE:
          case Inst.LB_CHECK:
            throw new RE2JSInternalException("Backtracker cannot evaluate Lookbehind instructions");
          default:
            throw new RE2JSInternalException("bad inst");
        }
        break;
      }
    }
    return longest && this.matchcap.length > 1 && this.matchcap[1] >= 0;
  }
};
var bitStatePool = [];
var Backtracker = class Backtracker2 {
  static shouldBacktrack(prog) {
    return prog.numInst() <= MAX_BACKTRACK_PROG;
  }
  static maxBitStateLen(prog) {
    if (!Backtracker2.shouldBacktrack(prog)) return 0;
    return Math.floor(MAX_BACKTRACK_VECTOR / prog.numInst());
  }
  static execute(re2, input, pos, anchor2, ncap) {
    const startCond = re2.cond;
    if (startCond === Utils.EMPTY_ALL) return null;
    if ((anchor2 === RE2Flags.ANCHOR_START || anchor2 === RE2Flags.ANCHOR_BOTH) && pos !== 0) return null;
    if ((startCond & Utils.EMPTY_BEGIN_TEXT) !== 0 && pos !== 0) return null;
    const b2 = bitStatePool.length > 0 ? bitStatePool.pop() : new BitState();
    const end = input.endPos();
    b2.reset(re2.prog, end, ncap);
    let matched = false;
    if ((startCond & Utils.EMPTY_BEGIN_TEXT) !== 0 || anchor2 !== RE2Flags.UNANCHORED) {
      if (b2.ncap > 0) b2.cap[0] = pos;
      if (b2.tryBacktrack(re2, input, re2.prog.start, pos, anchor2)) matched = true;
    } else {
      let width = -1;
      for (; pos <= end && width !== 0; pos += width) {
        if (re2.prefix.length > 0) {
          const advance = input.index(re2, pos);
          if (advance < 0) break;
          pos += advance;
        }
        if (b2.ncap > 0) b2.cap[0] = pos;
        if (b2.tryBacktrack(re2, input, re2.prog.start, pos, anchor2)) {
          matched = true;
          break;
        }
        const r = input.step(pos);
        width = r === MachineInputBase.EOF() ? 0 : r & 7;
      }
    }
    if (!matched) {
      bitStatePool.push(b2);
      return null;
    }
    const result = ncap === 0 ? [] : Utils.toArray(b2.matchcap.subarray(0, ncap));
    bitStatePool.push(b2);
    return result;
  }
};
var QueueOnePass = class {
  constructor(size) {
    this.sparse = new Uint32Array(size);
    this.dense = new Uint32Array(size);
    this.size = 0;
    this.nextIndex = 0;
  }
  empty() {
    return this.nextIndex >= this.size;
  }
  next() {
    return this.dense[this.nextIndex++];
  }
  clear() {
    this.size = 0;
    this.nextIndex = 0;
  }
  contains(u) {
    return u < this.sparse.length && this.sparse[u] < this.size && this.dense[this.sparse[u]] === u;
  }
  insert(u) {
    if (!this.contains(u)) this.insertNew(u);
  }
  insertNew(u) {
    if (u >= this.sparse.length) return;
    this.sparse[u] = this.size;
    this.dense[this.size] = u;
    this.size++;
  }
};
var mergeRuneSets = (leftRunes, rightRunes, leftPC, rightPC) => {
  const leftLen = leftRunes.length;
  const rightLen = rightRunes.length;
  let lx = 0, rx = 0;
  const merged = [];
  const next = [];
  let ok = true;
  let ix = -1;
  const extend2 = (isLeft) => {
    const newArray = isLeft ? leftRunes : rightRunes;
    const low = isLeft ? lx : rx;
    const pc = isLeft ? leftPC : rightPC;
    if (ix > 0 && newArray[low] <= merged[ix]) return false;
    merged.push(newArray[low], newArray[low + 1]);
    if (isLeft) lx += 2;
    else rx += 2;
    ix += 2;
    next.push(pc);
    return true;
  };
  while (lx < leftLen || rx < rightLen) {
    if (rx >= rightLen) ok = extend2(true);
    else if (lx >= leftLen) ok = extend2(false);
    else if (rightRunes[rx] < leftRunes[lx]) ok = extend2(false);
    else ok = extend2(true);
    if (!ok) return null;
  }
  return {
    merged,
    next
  };
};
var OnePassProg = class {
  constructor(prog) {
    this.start = prog.start;
    this.numCap = prog.numCap;
    this.inst = new Array(prog.inst.length);
    for (let i = 0; i < prog.inst.length; i++) {
      const orig = prog.inst[i];
      const inst = new Inst(orig.op);
      inst.out = orig.out;
      inst.arg = orig.arg;
      inst.runes = orig.runes ? orig.runes : Utils.EMPTY_RUNES;
      inst.next = null;
      this.inst[i] = inst;
    }
  }
};
var onePassCopy = (prog) => {
  const p = new OnePassProg(prog);
  for (let pc = 0; pc < p.inst.length; pc++) {
    const inst = p.inst[pc];
    if (inst.op !== Inst.ALT && inst.op !== Inst.ALT_MATCH) continue;
    let pAOther = "out";
    let pAAlt = "arg";
    let instAlt = p.inst[inst[pAAlt]];
    if (instAlt.op !== Inst.ALT && instAlt.op !== Inst.ALT_MATCH) {
      pAOther = "arg";
      pAAlt = "out";
      instAlt = p.inst[inst[pAAlt]];
      if (instAlt.op !== Inst.ALT && instAlt.op !== Inst.ALT_MATCH) continue;
    }
    const instOther = p.inst[inst[pAOther]];
    if (instOther.op === Inst.ALT || instOther.op === Inst.ALT_MATCH) continue;
    let pBAlt = "out";
    let pBOther = "arg";
    let patch = false;
    if (instAlt.out === pc) patch = true;
    else if (instAlt.arg === pc) {
      patch = true;
      pBAlt = "arg";
      pBOther = "out";
    }
    if (patch) instAlt[pBAlt] = inst[pAOther];
    if (inst[pAOther] === instAlt[pBAlt]) inst[pAAlt] = instAlt[pBOther];
  }
  return p;
};
var makeOnePass = (p) => {
  const instQueue = new QueueOnePass(p.inst.length);
  const visitQueue = new QueueOnePass(p.inst.length);
  const onePassRunes = new Array(p.inst.length);
  const m2 = new Array(p.inst.length).fill(false);
  let tableBytes = 0;
  const reserve = (runes) => {
    tableBytes += 4 * (runes + (runes >> 1) + 1);
    return tableBytes <= OnePass.MAX_TABLE_BYTES;
  };
  const checkInst = (pc) => {
    const inst = p.inst[pc];
    switch (inst.op) {
      case Inst.ALT:
      case Inst.ALT_MATCH: {
        let matchOut = m2[inst.out];
        let matchArg = m2[inst.arg];
        if (matchOut && matchArg) return false;
        if (matchArg) {
          const tempOut = inst.out;
          inst.out = inst.arg;
          inst.arg = tempOut;
          const tempMatch = matchOut;
          matchOut = matchArg;
          matchArg = tempMatch;
        }
        if (matchOut) {
          m2[pc] = true;
          inst.op = Inst.ALT_MATCH;
        }
        const leftRunes = onePassRunes[inst.out] || [];
        const rightRunes = onePassRunes[inst.arg] || [];
        if (!reserve(leftRunes.length + rightRunes.length)) return false;
        const mergeRes = mergeRuneSets(leftRunes, rightRunes, inst.out, inst.arg);
        if (!mergeRes) return false;
        onePassRunes[pc] = new Int32Array(mergeRes.merged);
        inst.next = new Uint32Array(mergeRes.next);
        break;
      }
      case Inst.CAPTURE:
      case Inst.EMPTY_WIDTH:
      case Inst.NOP:
        m2[pc] = m2[inst.out];
        if (!reserve(onePassRunes[inst.out] ? onePassRunes[inst.out].length : 0)) return false;
        onePassRunes[pc] = onePassRunes[inst.out] ? new Int32Array(onePassRunes[inst.out]) : Utils.EMPTY_RUNES;
        inst.next = new Uint32Array(Math.floor(onePassRunes[pc].length / 2) + 1).fill(inst.out);
        break;
      case Inst.MATCH:
      case Inst.FAIL:
        m2[pc] = inst.op === Inst.MATCH;
        break;
      case Inst.RUNE: {
        m2[pc] = false;
        if (inst.next && inst.next.length > 0) break;
        instQueue.insert(inst.out);
        if (!inst.runes || inst.runes.length === 0) {
          if (!reserve(0)) return false;
          onePassRunes[pc] = Utils.EMPTY_RUNES;
          inst.next = new Uint32Array([inst.out]);
          break;
        }
        let runes = [];
        if (inst.runes.length === 1 && (inst.arg & RE2Flags.FOLD_CASE) !== 0) {
          const r0 = inst.runes[0];
          runes.push(r0, r0);
          for (let r1 = Unicode.simpleFold(r0); r1 !== r0; r1 = Unicode.simpleFold(r1)) runes.push(r1, r1);
          runes.sort((a, b2) => a - b2);
          if (!reserve(runes.length)) return false;
        } else {
          if (!reserve(inst.runes.length)) return false;
          for (let j2 = 0; j2 < inst.runes.length; j2++) runes.push(inst.runes[j2]);
        }
        onePassRunes[pc] = new Int32Array(runes);
        inst.next = new Uint32Array(Math.floor(runes.length / 2) + 1).fill(inst.out);
        inst.op = Inst.RUNE;
        break;
      }
      case Inst.RUNE1: {
        m2[pc] = false;
        if (inst.next && inst.next.length > 0) break;
        instQueue.insert(inst.out);
        let runes = [];
        if ((inst.arg & RE2Flags.FOLD_CASE) !== 0) {
          const r0 = inst.runes[0];
          runes.push(r0, r0);
          for (let r1 = Unicode.simpleFold(r0); r1 !== r0; r1 = Unicode.simpleFold(r1)) runes.push(r1, r1);
          runes.sort((a, b2) => a - b2);
        } else runes.push(inst.runes[0], inst.runes[0]);
        if (!reserve(runes.length)) return false;
        onePassRunes[pc] = new Int32Array(runes);
        inst.next = new Uint32Array(Math.floor(runes.length / 2) + 1).fill(inst.out);
        inst.op = Inst.RUNE;
        break;
      }
      case Inst.RUNE_ANY:
        m2[pc] = false;
        if (inst.next && inst.next.length > 0) break;
        instQueue.insert(inst.out);
        if (!reserve(2)) return false;
        onePassRunes[pc] = new Int32Array([0, Unicode.MAX_RUNE]);
        inst.next = new Uint32Array([inst.out]);
        break;
      case Inst.RUNE_ANY_NOT_NL:
        m2[pc] = false;
        if (inst.next && inst.next.length > 0) break;
        instQueue.insert(inst.out);
        if (!reserve(4)) return false;
        onePassRunes[pc] = new Int32Array([
          0,
          9,
          11,
          Unicode.MAX_RUNE
        ]);
        inst.next = new Uint32Array(Math.floor(onePassRunes[pc].length / 2) + 1).fill(inst.out);
    }
    return true;
  };
  const check = (start) => {
    const stack = [start];
    const entered = [0];
    while (stack.length > 0) {
      const top = stack.length - 1;
      const pc = stack[top];
      const inst = p.inst[pc];
      if (entered[top] === 0) {
        if (visitQueue.contains(pc)) {
          stack.pop();
          entered.pop();
          continue;
        }
        visitQueue.insert(pc);
      }
      let branches = 0;
      switch (inst.op) {
        case Inst.ALT:
        case Inst.ALT_MATCH:
          branches = 2;
          break;
        case Inst.CAPTURE:
        case Inst.EMPTY_WIDTH:
        case Inst.NOP:
          branches = 1;
      }
      if (entered[top] < branches) {
        stack.push(entered[top] === 0 ? inst.out : inst.arg);
        entered[top]++;
        entered.push(0);
        continue;
      }
      stack.pop();
      entered.pop();
      if (!checkInst(pc)) return false;
    }
    return true;
  };
  instQueue.clear();
  instQueue.insert(p.start);
  while (!instQueue.empty()) {
    visitQueue.clear();
    if (!check(instQueue.next())) return null;
  }
  for (let i = 0; i < p.inst.length; i++) if (onePassRunes[i]) p.inst[i].runes = onePassRunes[i];
  return p;
};
var cleanupOnePass = (p, original) => {
  for (let ix = 0; ix < original.inst.length; ix++) {
    const instOriginal = original.inst[ix];
    switch (instOriginal.op) {
      case Inst.ALT:
      case Inst.ALT_MATCH:
      case Inst.RUNE:
        break;
      case Inst.CAPTURE:
      case Inst.EMPTY_WIDTH:
      case Inst.NOP:
      case Inst.MATCH:
      case Inst.FAIL:
        p.inst[ix].next = null;
        break;
      case Inst.RUNE1:
      case Inst.RUNE_ANY:
      case Inst.RUNE_ANY_NOT_NL:
        p.inst[ix].next = null;
        p.inst[ix].op = instOriginal.op;
        p.inst[ix].runes = instOriginal.runes ? instOriginal.runes : Utils.EMPTY_RUNES;
    }
  }
};
var OnePass = class OnePass2 {
  static MAX_INST = 1e3;
  static MAX_TABLE_BYTES = 8 << 20;
  static compile(prog) {
    if (prog.start === 0) return null;
    if (prog.inst.length >= OnePass2.MAX_INST) return null;
    if (prog.numLb > 0) return null;
    const startInst = prog.inst[prog.start];
    if (startInst.op !== Inst.EMPTY_WIDTH || (startInst.arg & Utils.EMPTY_BEGIN_TEXT) === 0) return null;
    let hasAlt = false;
    for (let i = 0; i < prog.inst.length; i++) if (prog.inst[i].op === Inst.ALT || prog.inst[i].op === Inst.ALT_MATCH) {
      hasAlt = true;
      break;
    }
    for (let i = 0; i < prog.inst.length; i++) {
      const inst = prog.inst[i];
      const opOut = prog.inst[inst.out].op;
      switch (inst.op) {
        case Inst.ALT:
        case Inst.ALT_MATCH:
          if (opOut === Inst.MATCH || prog.inst[inst.arg].op === Inst.MATCH) return null;
          break;
        case Inst.EMPTY_WIDTH:
          if (opOut === Inst.MATCH) {
            if ((inst.arg & Utils.EMPTY_END_TEXT) === Utils.EMPTY_END_TEXT) continue;
            return null;
          }
          break;
        default:
          if (opOut === Inst.MATCH && hasAlt) return null;
      }
    }
    let p = onePassCopy(prog);
    p = makeOnePass(p);
    if (p !== null) cleanupOnePass(p, prog);
    return p;
  }
  static next(inst, r) {
    const nextIdx = inst.matchRunePos(r);
    if (nextIdx >= 0) return inst.next[nextIdx];
    if (inst.op === Inst.ALT_MATCH) return inst.out;
    return 0;
  }
  static execute(re2, input, pos, anchor2, ncap) {
    const onepass = re2.onepass;
    if (!onepass) return null;
    const matchcap = new Int32Array(ncap).fill(-1);
    let matched = false;
    let r = input.step(pos);
    let rune = r >> 3;
    let width = r & 7;
    let r1 = MachineInputBase.EOF();
    let rune1 = -1;
    let width1 = 0;
    if (r !== MachineInputBase.EOF()) {
      r1 = input.step(pos + width);
      if (r1 !== MachineInputBase.EOF()) {
        rune1 = r1 >> 3;
        width1 = r1 & 7;
      }
    }
    let flag = input.context(pos);
    let pc = onepass.start;
    let inst;
    while (true) {
      inst = onepass.inst[pc];
      pc = inst.out;
      switch (inst.op) {
        case Inst.MATCH:
          if (anchor2 === RE2Flags.ANCHOR_BOTH && pos !== input.endPos()) return null;
          matched = true;
          if (matchcap.length > 0) {
            matchcap[0] = 0;
            matchcap[1] = pos;
          }
          return ncap === 0 ? [] : Utils.toArray(matchcap);
        case Inst.RUNE:
          if (!inst.matchRune(rune)) return null;
          break;
        case Inst.RUNE1:
          if (rune !== inst.runes[0]) return null;
          break;
        case Inst.RUNE_ANY:
          break;
        case Inst.RUNE_ANY_NOT_NL:
          if (rune === 10) return null;
          break;
        case Inst.ALT:
        case Inst.ALT_MATCH:
          pc = OnePass2.next(inst, rune);
          continue;
        case Inst.FAIL:
          return null;
        case Inst.NOP:
          continue;
        case Inst.EMPTY_WIDTH:
          if ((inst.arg & ~flag) !== 0) return null;
          continue;
        case Inst.CAPTURE:
          if (inst.arg < matchcap.length) matchcap[inst.arg] = pos;
          continue;
        default:
          throw new RE2JSInternalException("bad inst");
      }
      if (width === 0) break;
      pos += width;
      flag = rune1 === -1 ? input.context(pos) : Utils.emptyOpContext(rune, rune1);
      rune = rune1;
      width = width1;
      if (rune !== -1) {
        r1 = input.step(pos + width);
        if (r1 !== MachineInputBase.EOF()) {
          rune1 = r1 >> 3;
          width1 = r1 & 7;
        } else {
          rune1 = -1;
          width1 = 0;
        }
      }
    }
    if (!matched) return null;
    return ncap === 0 ? [] : Utils.toArray(matchcap);
  }
};
var NO_GROUPS = Object.freeze(/* @__PURE__ */ Object.create(null));
var Regexp = class Regexp2 {
  static Op = createEnum([
    "NO_MATCH",
    "EMPTY_MATCH",
    "LITERAL",
    "CHAR_CLASS",
    "ANY_CHAR_NOT_NL",
    "ANY_CHAR",
    "BEGIN_LINE",
    "END_LINE",
    "BEGIN_TEXT",
    "END_TEXT",
    "WORD_BOUNDARY",
    "NO_WORD_BOUNDARY",
    "CAPTURE",
    "STAR",
    "PLUS",
    "QUEST",
    "REPEAT",
    "CONCAT",
    "ALTERNATE",
    "PLB",
    "NLB",
    "LEFT_PAREN",
    "VERTICAL_BAR"
  ]);
  static isPseudoOp(op) {
    return op >= Regexp2.Op.LEFT_PAREN;
  }
  static emptySubs() {
    return [];
  }
  static quoteIfHyphen(rune) {
    if (rune === Codepoint.CODES["-"]) return "\\";
    return "";
  }
  static fromRegexp(re2) {
    const regex = new Regexp2(re2.op);
    regex.flags = re2.flags;
    regex.subs = re2.subs;
    regex.runes = re2.runes;
    regex.cap = re2.cap;
    regex.min = re2.min;
    regex.max = re2.max;
    regex.name = re2.name;
    regex.namedGroups = re2.namedGroups;
    regex.lb = re2.lb;
    return regex;
  }
  constructor(op) {
    this.op = op;
    this.flags = 0;
    this.subs = Regexp2.emptySubs();
    this.runes = Utils.EMPTY_RUNES;
    this.min = 0;
    this.max = 0;
    this.cap = 0;
    this.name = null;
    this.namedGroups = NO_GROUPS;
    this.lb = 0;
  }
  reinit() {
    this.flags = 0;
    this.subs = Regexp2.emptySubs();
    this.runes = Utils.EMPTY_RUNES;
    this.cap = 0;
    this.min = 0;
    this.max = 0;
    this.name = null;
    this.namedGroups = NO_GROUPS;
    this.lb = 0;
  }
  toString() {
    return this.appendTo();
  }
  appendTo() {
    let out = "";
    switch (this.op) {
      case Regexp2.Op.NO_MATCH:
        out += "[^\\x00-\\x{10FFFF}]";
        break;
      case Regexp2.Op.EMPTY_MATCH:
        out += "(?:)";
        break;
      case Regexp2.Op.STAR:
      case Regexp2.Op.PLUS:
      case Regexp2.Op.QUEST:
      case Regexp2.Op.REPEAT: {
        const sub = this.subs[0];
        if (sub.op > Regexp2.Op.CAPTURE || sub.op === Regexp2.Op.LITERAL && sub.runes.length > 1) out += `(?:${sub.appendTo()})`;
        else out += sub.appendTo();
        switch (this.op) {
          case Regexp2.Op.STAR:
            out += "*";
            break;
          case Regexp2.Op.PLUS:
            out += "+";
            break;
          case Regexp2.Op.QUEST:
            out += "?";
            break;
          case Regexp2.Op.REPEAT:
            out += `{${this.min}`;
            if (this.min !== this.max) {
              out += ",";
              if (this.max >= 0) out += this.max;
            }
            out += "}";
        }
        if ((this.flags & RE2Flags.NON_GREEDY) !== 0) out += "?";
        break;
      }
      case Regexp2.Op.CONCAT:
        for (let sub of this.subs) if (sub.op === Regexp2.Op.ALTERNATE) out += `(?:${sub.appendTo()})`;
        else out += sub.appendTo();
        break;
      case Regexp2.Op.ALTERNATE: {
        let sep = "";
        for (let sub of this.subs) {
          out += sep;
          sep = "|";
          out += sub.appendTo();
        }
        break;
      }
      case Regexp2.Op.LITERAL:
        if ((this.flags & RE2Flags.FOLD_CASE) !== 0) out += "(?i:";
        for (let rune of this.runes) out += Utils.escapeRune(rune);
        if ((this.flags & RE2Flags.FOLD_CASE) !== 0) out += ")";
        break;
      case Regexp2.Op.ANY_CHAR_NOT_NL:
        out += "(?-s:.)";
        break;
      case Regexp2.Op.ANY_CHAR:
        out += "(?s:.)";
        break;
      case Regexp2.Op.PLB:
        out += `(?<=${this.subs[0].appendTo()})`;
        break;
      case Regexp2.Op.NLB:
        out += `(?<!${this.subs[0].appendTo()})`;
        break;
      case Regexp2.Op.CAPTURE:
        if (this.name === null || this.name.length === 0) out += "(";
        else out += `(?P<${this.name}>`;
        if (this.subs[0].op !== Regexp2.Op.EMPTY_MATCH) out += this.subs[0].appendTo();
        out += ")";
        break;
      case Regexp2.Op.BEGIN_TEXT:
        out += "\\A";
        break;
      case Regexp2.Op.END_TEXT:
        if ((this.flags & RE2Flags.WAS_DOLLAR) !== 0) out += "(?-m:$)";
        else out += "\\z";
        break;
      case Regexp2.Op.BEGIN_LINE:
        out += "^";
        break;
      case Regexp2.Op.END_LINE:
        out += "$";
        break;
      case Regexp2.Op.WORD_BOUNDARY:
        out += "\\b";
        break;
      case Regexp2.Op.NO_WORD_BOUNDARY:
        out += "\\B";
        break;
      case Regexp2.Op.CHAR_CLASS:
        if (this.runes.length % 2 !== 0) {
          out += "[invalid char class]";
          break;
        }
        out += "[";
        if (this.runes.length === 0) out += "^\\x00-\\x{10FFFF}";
        else if (this.runes[0] === 0 && this.runes[this.runes.length - 1] === Unicode.MAX_RUNE) {
          out += "^";
          for (let i = 1; i < this.runes.length - 1; i += 2) {
            const lo = this.runes[i] + 1;
            const hi = this.runes[i + 1] - 1;
            out += Regexp2.quoteIfHyphen(lo);
            out += Utils.escapeRune(lo);
            if (lo !== hi) {
              out += "-";
              out += Regexp2.quoteIfHyphen(hi);
              out += Utils.escapeRune(hi);
            }
          }
        } else for (let i = 0; i < this.runes.length; i += 2) {
          const lo = this.runes[i];
          const hi = this.runes[i + 1];
          out += Regexp2.quoteIfHyphen(lo);
          out += Utils.escapeRune(lo);
          if (lo !== hi) {
            out += "-";
            out += Regexp2.quoteIfHyphen(hi);
            out += Utils.escapeRune(hi);
          }
        }
        out += "]";
        break;
      default:
        out += this.op;
    }
    return out;
  }
  maxCap() {
    let m2 = 0;
    const stack = [this];
    while (stack.length > 0) {
      const re2 = stack.pop();
      if (re2.op === Regexp2.Op.CAPTURE && m2 < re2.cap) m2 = re2.cap;
      if (re2.subs !== null) for (let i = 0; i < re2.subs.length; i++) stack.push(re2.subs[i]);
    }
    return m2;
  }
  equals(that) {
    const xs = [this];
    const ys = [that];
    const next = [-1];
    while (xs.length > 0) {
      const top = xs.length - 1;
      const x2 = xs[top];
      const y2 = ys[top];
      if (next[top] < 0) {
        if (!Regexp2.sameNode(x2, y2)) return false;
        next[top] = 0;
      }
      const i = next[top];
      if (i < Regexp2.comparedSubs(x2)) {
        next[top] = i + 1;
        xs.push(x2.subs[i]);
        ys.push(y2.subs[i]);
        next.push(-1);
        continue;
      }
      xs.pop();
      ys.pop();
      next.pop();
    }
    return true;
  }
  static comparedSubs(re2) {
    switch (re2.op) {
      case Regexp2.Op.ALTERNATE:
      case Regexp2.Op.CONCAT:
        return re2.subs.length;
      case Regexp2.Op.STAR:
      case Regexp2.Op.PLUS:
      case Regexp2.Op.QUEST:
      case Regexp2.Op.REPEAT:
      case Regexp2.Op.CAPTURE:
      case Regexp2.Op.PLB:
      case Regexp2.Op.NLB:
        return 1;
    }
    return 0;
  }
  static sameNode(x2, y2) {
    if (!(y2 !== null && y2 instanceof Regexp2)) return false;
    if (x2.op !== y2.op) return false;
    switch (x2.op) {
      case Regexp2.Op.END_TEXT:
        if ((x2.flags & RE2Flags.WAS_DOLLAR) !== (y2.flags & RE2Flags.WAS_DOLLAR)) return false;
        break;
      case Regexp2.Op.LITERAL:
      case Regexp2.Op.CHAR_CLASS:
        if ((x2.flags & RE2Flags.FOLD_CASE) !== (y2.flags & RE2Flags.FOLD_CASE)) return false;
        if (x2.runes === null && y2.runes === null) break;
        if (x2.runes === null || y2.runes === null) return false;
        if (x2.runes.length !== y2.runes.length) return false;
        for (let i = 0; i < x2.runes.length; i++) if (x2.runes[i] !== y2.runes[i]) return false;
        break;
      case Regexp2.Op.ALTERNATE:
      case Regexp2.Op.CONCAT:
        if (x2.subs.length !== y2.subs.length) return false;
        break;
      case Regexp2.Op.STAR:
      case Regexp2.Op.PLUS:
      case Regexp2.Op.QUEST:
        if ((x2.flags & RE2Flags.NON_GREEDY) !== (y2.flags & RE2Flags.NON_GREEDY)) return false;
        break;
      case Regexp2.Op.REPEAT:
        if ((x2.flags & RE2Flags.NON_GREEDY) !== (y2.flags & RE2Flags.NON_GREEDY) || x2.min !== y2.min || x2.max !== y2.max) return false;
        break;
      case Regexp2.Op.CAPTURE:
        if (x2.cap !== y2.cap || (x2.name === null ? y2.name !== null : x2.name !== y2.name)) return false;
        break;
      case Regexp2.Op.PLB:
      case Regexp2.Op.NLB:
        if (x2.lb !== y2.lb) return false;
    }
    return true;
  }
};
var RegexpWalker = class {
  static walk(root, handler) {
    const stack = [];
    let re2 = root;
    let result;
    for (; ; ) {
      if (re2.subs.length === 0) result = handler.leaf(re2);
      else {
        const state = handler.enter(re2);
        if (state.result === void 0) {
          stack.push({
            re: re2,
            state,
            i: 0
          });
          re2 = re2.subs[0];
          continue;
        }
        result = state.result;
      }
      for (; ; ) {
        if (stack.length === 0) return result;
        const frame = stack[stack.length - 1];
        handler.child(frame.re, frame.state, result, frame.i);
        frame.i++;
        if (frame.state.result === void 0 && frame.i < frame.re.subs.length) {
          re2 = frame.re.subs[frame.i];
          break;
        }
        stack.pop();
        result = frame.state.result !== void 0 ? frame.state.result : handler.leave(frame.re, frame.state);
      }
    }
  }
};
var AhoCorasick = class {
  constructor(words, alphabetSize) {
    const edges = /* @__PURE__ */ new Map();
    const parent = [0];
    const unit = [0];
    const depth = [0];
    const terminal = [0];
    for (const word of words) {
      let node2 = 0;
      for (let i = 0; i < word.length; i++) {
        const key = node2 * alphabetSize + word[i];
        let child = edges.get(key);
        if (child === void 0) {
          child = parent.length;
          edges.set(key, child);
          parent.push(node2);
          unit.push(word[i]);
          depth.push(depth[node2] + 1);
          terminal.push(0);
        }
        node2 = child;
      }
      terminal[node2] = 1;
    }
    const numNodes = parent.length;
    const children = new Int32Array(numNodes - 1);
    for (let c = 1; c < numNodes; c++) children[c - 1] = c;
    children.sort((a, b2) => parent[a] - parent[b2] || unit[a] - unit[b2]);
    const childStart = new Int32Array(numNodes + 1);
    for (let c = 1; c < numNodes; c++) childStart[parent[c] + 1]++;
    for (let n3 = 0; n3 < numNodes; n3++) childStart[n3 + 1] += childStart[n3];
    const childUnit = new Int32Array(numNodes - 1);
    for (let k = 0; k < children.length; k++) childUnit[k] = unit[children[k]];
    this.childStart = childStart;
    this.childUnit = childUnit;
    this.childNode = children;
    const byDepth = new Int32Array(numNodes);
    for (let n3 = 0; n3 < numNodes; n3++) byDepth[n3] = n3;
    byDepth.sort((a, b2) => depth[a] - depth[b2]);
    const fail = new Int32Array(numNodes);
    const match = Uint8Array.from(terminal);
    for (let k = 1; k < numNodes; k++) {
      const c = byDepth[k];
      const p = parent[c];
      if (p !== 0) {
        let f = fail[p];
        let next = this.next(f, unit[c]);
        while (next < 0 && f !== 0) {
          f = fail[f];
          next = this.next(f, unit[c]);
        }
        fail[c] = next >= 0 ? next : 0;
      }
      match[c] |= match[fail[c]];
    }
    this.fail = fail;
    this.match = match;
    this.maxLength = depth.reduce((a, b2) => Math.max(a, b2), 0);
  }
  next(node2, u) {
    let lo = this.childStart[node2];
    let hi = this.childStart[node2 + 1];
    const units = this.childUnit;
    while (lo < hi) {
      const mid = lo + hi >> 1;
      const m2 = units[mid];
      if (m2 === u) return this.childNode[mid];
      if (m2 < u) lo = mid + 1;
      else hi = mid;
    }
    return -1;
  }
  advance(node2, u) {
    for (; ; ) {
      const next = this.next(node2, u);
      if (next >= 0) return next;
      if (node2 === 0) return 0;
      node2 = this.fail[node2];
    }
  }
  searchUTF16(charSeq, start, end) {
    let node2 = 0;
    for (let i = start; i < end; i++) {
      node2 = this.advance(node2, charSeq.charCodeAt(i));
      if (this.match[node2] === 1) return i + 1;
    }
    return -1;
  }
  searchUTF8(bytes, start, end) {
    let node2 = 0;
    for (let i = start; i < end; i++) {
      node2 = this.advance(node2, bytes[i]);
      if (this.match[node2] === 1) return i + 1;
    }
    return -1;
  }
};
var PrefilterState = class {
  constructor(slots) {
    this.from = new Int32Array(slots).fill(-1);
    this.at = new Int32Array(slots);
  }
  reset() {
    this.from.fill(-1);
  }
};
var Prefilter = class Prefilter2 {
  static Type = {
    NONE: 0,
    EXACT: 1,
    AND: 2,
    OR: 3
  };
  static MAX_SCANS = 32;
  static MAX_AC_UNITS = 1 << 18;
  constructor(type) {
    this.type = type;
    this.subs = [];
    this.str = "";
    this.bytes = null;
    this.cost = type === Prefilter2.Type.EXACT ? 1 : 0;
    this.allExact = false;
    this.ac16 = null;
    this.ac8 = null;
    this.slot = -1;
    this.slots = 0;
  }
  automaton16() {
    if (this.ac16 === null) {
      const words = this.subs.map((s) => {
        const arr = new Array(s.str.length);
        for (let i = 0; i < s.str.length; i++) arr[i] = s.str.charCodeAt(i);
        return arr;
      });
      this.ac16 = new AhoCorasick(words, 65536);
    }
    return this.ac16;
  }
  automaton8() {
    if (this.ac8 === null) this.ac8 = new AhoCorasick(this.subs.map((s) => s.bytes), 256);
    return this.ac8;
  }
  eval(input, pos, state = null) {
    switch (this.type) {
      case Prefilter2.Type.NONE:
        return true;
      case Prefilter2.Type.EXACT:
        return this.occursFrom(input, pos, state);
      case Prefilter2.Type.AND:
        for (let i = 0; i < this.subs.length; i++) if (!this.subs[i].eval(input, pos, state)) return false;
        return true;
      case Prefilter2.Type.OR:
        if (this.allExact) return this.occursFrom(input, pos, state);
        for (let i = 0; i < this.subs.length; i++) if (this.subs[i].eval(input, pos, state)) return true;
        return false;
      default:
        return true;
    }
  }
  occursFrom(input, pos, state) {
    if (state === null) return (this.allExact ? input.indexOfAnyString(this, pos) : input.indexOfString(this, pos)) >= 0;
    const from = state.from[this.slot];
    if (from >= 0 && pos >= from) {
      const at3 = state.at[this.slot];
      if (at3 < 0 || pos <= at3) return at3 >= 0;
    }
    const at2 = this.allExact ? input.indexOfAnyString(this, pos) : input.indexOfString(this, pos);
    state.from[this.slot] = pos;
    state.at[this.slot] = at2;
    return at2 >= 0;
  }
};
var PrefilterTree = class PrefilterTree2 {
  static build(re2) {
    if (!re2) return new Prefilter(Prefilter.Type.NONE);
    const root = RegexpWalker.walk(re2, PrefilterTree2.WALKER);
    let slots = 0;
    const stack = [root];
    while (stack.length > 0) {
      const node2 = stack.pop();
      if (node2.type === Prefilter.Type.EXACT || node2.allExact) node2.slot = slots++;
      else for (const sub of node2.subs) stack.push(sub);
    }
    root.slots = slots;
    return root;
  }
  static WALKER = {
    leaf: (re2) => PrefilterTree2.leaf(re2),
    enter: (re2) => PrefilterTree2.enter(re2),
    child: (re2, state, result) => PrefilterTree2.child(re2, state, result),
    leave: (re2, state) => PrefilterTree2.leave(re2, state)
  };
  static leaf(re2) {
    if (re2.op !== Regexp.Op.LITERAL) return new Prefilter(Prefilter.Type.NONE);
    if (re2.runes.length === 0 || (re2.flags & RE2Flags.FOLD_CASE) !== 0) return new Prefilter(Prefilter.Type.NONE);
    let str = "";
    for (let i = 0; i < re2.runes.length; i++) {
      if (Unicode.isUnsearchable(re2.runes[i])) return new Prefilter(Prefilter.Type.NONE);
      str += String.fromCodePoint(re2.runes[i]);
    }
    const pf = new Prefilter(Prefilter.Type.EXACT);
    pf.str = str;
    pf.bytes = Utils.stringToUtf8ByteArray(pf.str);
    return pf;
  }
  static enter(re2) {
    switch (re2.op) {
      case Regexp.Op.CAPTURE:
      case Regexp.Op.PLUS:
        return {
          result: void 0,
          subs: null,
          sub: null
        };
      case Regexp.Op.REPEAT:
        if (re2.min >= 1) return {
          result: void 0,
          subs: null,
          sub: null
        };
        return { result: new Prefilter(Prefilter.Type.NONE) };
      case Regexp.Op.CONCAT:
        return {
          result: void 0,
          pf: new Prefilter(Prefilter.Type.AND),
          subs: []
        };
      case Regexp.Op.ALTERNATE:
        return {
          result: void 0,
          pf: new Prefilter(Prefilter.Type.OR),
          subs: []
        };
      default:
        return { result: new Prefilter(Prefilter.Type.NONE) };
    }
  }
  static child(re2, state, s) {
    if (state.subs === null) {
      state.sub = s;
      return;
    }
    if (state.pf.type === Prefilter.Type.AND) {
      if (s.type === Prefilter.Type.NONE) return;
      if (s.type === Prefilter.Type.AND) {
        for (let j2 = 0; j2 < s.subs.length; j2++) state.subs.push(s.subs[j2]);
        return;
      }
      state.subs.push(s);
      return;
    }
    if (s.type === Prefilter.Type.NONE) {
      state.result = new Prefilter(Prefilter.Type.NONE);
      return;
    }
    if (s.type === Prefilter.Type.OR) {
      for (let j2 = 0; j2 < s.subs.length; j2++) state.subs.push(s.subs[j2]);
      return;
    }
    state.subs.push(s);
  }
  static leave(re2, state) {
    if (state.subs === null) return state.sub;
    const pf = state.pf;
    const seen = /* @__PURE__ */ new Set();
    const subs = [];
    for (const sub of state.subs) {
      if (sub.type === Prefilter.Type.EXACT) {
        if (seen.has(sub.str)) continue;
        seen.add(sub.str);
      }
      subs.push(sub);
    }
    if (pf.type === Prefilter.Type.AND) {
      const kept = [];
      let cost2 = 0;
      for (const sub of subs) {
        if (cost2 + sub.cost > Prefilter.MAX_SCANS) continue;
        kept.push(sub);
        cost2 += sub.cost;
      }
      if (kept.length === 0) return new Prefilter(Prefilter.Type.NONE);
      if (kept.length === 1) return kept[0];
      pf.subs = kept;
      pf.cost = cost2;
      return pf;
    }
    if (subs.length === 0) return new Prefilter(Prefilter.Type.NONE);
    if (subs.length === 1) return subs[0];
    pf.subs = subs;
    let allExact = true;
    let cost = 0;
    let units = 0;
    for (const sub of subs) {
      if (sub.type !== Prefilter.Type.EXACT) allExact = false;
      else units += sub.bytes.length;
      cost += sub.cost;
    }
    if (allExact) {
      if (units > Prefilter.MAX_AC_UNITS) return new Prefilter(Prefilter.Type.NONE);
      pf.allExact = true;
      pf.cost = 1;
      return pf;
    }
    if (cost > Prefilter.MAX_SCANS) return new Prefilter(Prefilter.Type.NONE);
    pf.cost = cost;
    return pf;
  }
};
var PatchList = class {
  /**
  * @param {number} head - Encoded pointer to the start of the patch list.
  * @param {number} tail - Encoded pointer to the end of the patch list.
  */
  constructor(head = 0, tail = 0) {
    this.head = head;
    this.tail = tail;
  }
};
var Prog = class {
  constructor() {
    this.inst = [];
    this.start = 0;
    this.numCap = 2;
    this.lbStarts = [];
    this.numLb = 0;
    this.lbInst = null;
  }
  getInst(pc) {
    return this.inst[pc];
  }
  numInst() {
    return this.inst.length;
  }
  addInst(op) {
    this.inst.push(new Inst(op));
  }
  markLookbehindInsts() {
    const lbInst = new Uint8Array(this.inst.length);
    const pending = this.lbStarts.slice();
    while (pending.length > 0) {
      const pc = pending.pop();
      if (pc === 0 || lbInst[pc] === 1) continue;
      lbInst[pc] = 1;
      const i = this.inst[pc];
      switch (i.op) {
        case Inst.ALT:
        case Inst.ALT_MATCH:
          pending.push(i.out, i.arg);
          break;
        case Inst.MATCH:
        case Inst.FAIL:
          break;
        default:
          pending.push(i.out);
      }
    }
    this.lbInst = lbInst;
  }
  skipNop(pc) {
    let i = this.inst[pc];
    while (i.op === Inst.NOP || i.op === Inst.CAPTURE) {
      i = this.inst[pc];
      pc = i.out;
    }
    return i;
  }
  /** @returns {[boolean, string]} */
  prefix() {
    let prefix = "";
    let i = this.skipNop(this.start);
    if (!Inst.isRuneOp(i.op) || i.runes.length !== 1) return [i.op === Inst.MATCH, prefix];
    while (Inst.isRuneOp(i.op) && i.runes.length === 1 && (i.arg & RE2Flags.FOLD_CASE) === 0 && !Unicode.isUnsearchable(i.runes[0])) {
      prefix += String.fromCodePoint(i.runes[0]);
      i = this.skipNop(i.out);
    }
    return [i.op === Inst.MATCH, prefix];
  }
  startCond() {
    let flag = 0;
    let pc = this.start;
    loop: for (; ; ) {
      const i = this.inst[pc];
      switch (i.op) {
        case Inst.EMPTY_WIDTH:
          flag |= i.arg;
          break;
        case Inst.FAIL:
          return -1;
        case Inst.CAPTURE:
        case Inst.NOP:
          break;
        default:
          break loop;
      }
      pc = i.out;
    }
    return flag;
  }
  patch(l, val) {
    let head = l.head;
    while (head !== 0) {
      const i = this.inst[head >> 1];
      if ((head & 1) === 0) {
        head = i.out;
        i.out = val;
      } else {
        head = i.arg;
        i.arg = val;
      }
    }
  }
  append(l1, l2) {
    if (l1.head === 0) return l2;
    if (l2.head === 0) return l1;
    const i = this.inst[l1.tail >> 1];
    if ((l1.tail & 1) === 0) i.out = l2.head;
    else i.arg = l2.head;
    return new PatchList(l1.head, l2.tail);
  }
  /**
  *
  * @returns {string}
  */
  toString() {
    let out = "";
    for (let pc = 0; pc < this.inst.length; pc++) {
      const len = out.length;
      out += pc;
      if (pc === this.start) out += "*";
      out += "        ".substring(out.length - len);
      out += this.inst[pc];
      out += "\n";
    }
    return out;
  }
};
var CharGroup = class {
  constructor(sign, cls) {
    this.sign = sign;
    this.cls = cls;
  }
};
var code1 = [48, 57];
var code2 = [
  9,
  10,
  12,
  13,
  32,
  32
];
var code3 = [
  48,
  57,
  65,
  90,
  95,
  95,
  97,
  122
];
var PERL_GROUPS = /* @__PURE__ */ new Map([
  ["\\d", new CharGroup(1, code1)],
  ["\\D", new CharGroup(-1, code1)],
  ["\\s", new CharGroup(1, code2)],
  ["\\S", new CharGroup(-1, code2)],
  ["\\w", new CharGroup(1, code3)],
  ["\\W", new CharGroup(-1, code3)]
]);
var code4 = [
  48,
  57,
  65,
  90,
  97,
  122
];
var code5 = [
  65,
  90,
  97,
  122
];
var code6 = [0, 127];
var code7 = [
  9,
  9,
  32,
  32
];
var code8 = [
  0,
  31,
  127,
  127
];
var code9 = [48, 57];
var code10 = [33, 126];
var code11 = [97, 122];
var code12 = [32, 126];
var code13 = [
  33,
  47,
  58,
  64,
  91,
  96,
  123,
  126
];
var code14 = [
  9,
  13,
  32,
  32
];
var code15 = [65, 90];
var code16 = [
  48,
  57,
  65,
  90,
  95,
  95,
  97,
  122
];
var code17 = [
  48,
  57,
  65,
  70,
  97,
  102
];
var POSIX_GROUPS = /* @__PURE__ */ new Map([
  ["[:alnum:]", new CharGroup(1, code4)],
  ["[:^alnum:]", new CharGroup(-1, code4)],
  ["[:alpha:]", new CharGroup(1, code5)],
  ["[:^alpha:]", new CharGroup(-1, code5)],
  ["[:ascii:]", new CharGroup(1, code6)],
  ["[:^ascii:]", new CharGroup(-1, code6)],
  ["[:blank:]", new CharGroup(1, code7)],
  ["[:^blank:]", new CharGroup(-1, code7)],
  ["[:cntrl:]", new CharGroup(1, code8)],
  ["[:^cntrl:]", new CharGroup(-1, code8)],
  ["[:digit:]", new CharGroup(1, code9)],
  ["[:^digit:]", new CharGroup(-1, code9)],
  ["[:graph:]", new CharGroup(1, code10)],
  ["[:^graph:]", new CharGroup(-1, code10)],
  ["[:lower:]", new CharGroup(1, code11)],
  ["[:^lower:]", new CharGroup(-1, code11)],
  ["[:print:]", new CharGroup(1, code12)],
  ["[:^print:]", new CharGroup(-1, code12)],
  ["[:punct:]", new CharGroup(1, code13)],
  ["[:^punct:]", new CharGroup(-1, code13)],
  ["[:space:]", new CharGroup(1, code14)],
  ["[:^space:]", new CharGroup(-1, code14)],
  ["[:upper:]", new CharGroup(1, code15)],
  ["[:^upper:]", new CharGroup(-1, code15)],
  ["[:word:]", new CharGroup(1, code16)],
  ["[:^word:]", new CharGroup(-1, code16)],
  ["[:xdigit:]", new CharGroup(1, code17)],
  ["[:^xdigit:]", new CharGroup(-1, code17)]
]);
var cleanAtOfArray = /* @__PURE__ */ new WeakMap();
var CharClass = class CharClass2 {
  static MIN_CLEAN_LENGTH = 4096;
  static charClassToString(r, len) {
    let result = "[";
    for (let i = 0; i < len; i += 2) {
      if (i > 0) result += " ";
      const lo = r[i];
      const hi = r[i + 1];
      if (lo === hi) result += `0x${lo.toString(16)}`;
      else result += `0x${lo.toString(16)}-0x${hi.toString(16)}`;
    }
    result += "]";
    return result;
  }
  static sortRanges(array2, len) {
    const n3 = len >> 1;
    const order = new Array(n3);
    for (let i = 0; i < n3; i++) order[i] = i;
    order.sort((a, b2) => array2[2 * a] - array2[2 * b2] || array2[2 * b2 + 1] - array2[2 * a + 1]);
    const sorted = array2.slice(0, len);
    for (let i = 0; i < n3; i++) {
      array2[2 * i] = sorted[2 * order[i]];
      array2[2 * i + 1] = sorted[2 * order[i] + 1];
    }
  }
  /**
  * @param {number[]|Int32Array} [r]
  */
  constructor(r = Utils.emptyInts()) {
    this.r = r;
    this.len = r.length;
    this.cleanAt = cleanAtOfArray.get(r) ?? Math.max(CharClass2.MIN_CLEAN_LENGTH, 2 * this.len);
  }
  toArray() {
    if (this.r instanceof Int32Array) return this.len === this.r.length ? this.r : this.r.subarray(0, this.len);
    return new Int32Array(this.len === this.r.length ? this.r : this.r.slice(0, this.len));
  }
  toGrowableArray() {
    let array2 = this.r;
    if (Array.isArray(array2)) array2.length = this.len;
    else array2 = Array.from(array2.subarray(0, this.len));
    cleanAtOfArray.set(array2, this.cleanAt);
    return array2;
  }
  static isClean(r, len) {
    for (let i = 2; i < len; i += 2) if (r[i] <= r[i - 2] || r[i] <= r[i - 1] + 1) return false;
    return true;
  }
  cleanClass() {
    if (this.len < 4 || CharClass2.isClean(this.r, this.len)) return this;
    CharClass2.sortRanges(this.r, this.len);
    let w = 2;
    for (let i = 2; i < this.len; i += 2) {
      const lo = this.r[i];
      const hi = this.r[i + 1];
      if (lo <= this.r[w - 1] + 1) {
        if (hi > this.r[w - 1]) this.r[w - 1] = hi;
        continue;
      }
      this.r[w] = lo;
      this.r[w + 1] = hi;
      w += 2;
    }
    this.len = w;
    return this;
  }
  appendLiteral(x2, flags) {
    return (flags & RE2Flags.FOLD_CASE) !== 0 ? this.appendFoldedRange(x2, x2) : this.appendRange(x2, x2);
  }
  appendRange(lo, hi) {
    if (this.len > 0) {
      for (let i = 2; i <= 4; i += 2) if (this.len >= i) {
        const rlo = this.r[this.len - i];
        const rhi = this.r[this.len - i + 1];
        if (lo <= rhi + 1 && rlo <= hi + 1) {
          if (lo < rlo) this.r[this.len - i] = lo;
          if (hi > rhi) this.r[this.len - i + 1] = hi;
          return this;
        }
      }
    }
    if (this.len >= this.cleanAt) {
      this.cleanClass();
      this.cleanAt = Math.max(CharClass2.MIN_CLEAN_LENGTH, 2 * this.len);
    }
    this.r[this.len++] = lo;
    this.r[this.len++] = hi;
    return this;
  }
  appendFoldedRange(lo, hi) {
    if (lo <= Unicode.MIN_FOLD && hi >= Unicode.MAX_FOLD) return this.appendRange(lo, hi);
    if (hi < Unicode.MIN_FOLD || lo > Unicode.MAX_FOLD) return this.appendRange(lo, hi);
    if (lo < Unicode.MIN_FOLD) {
      this.appendRange(lo, Unicode.MIN_FOLD - 1);
      lo = Unicode.MIN_FOLD;
    }
    if (hi > Unicode.MAX_FOLD) {
      this.appendRange(Unicode.MAX_FOLD + 1, hi);
      hi = Unicode.MAX_FOLD;
    }
    this.appendRange(lo, hi);
    const { runes, start, partners } = Unicode.foldOrbits();
    let i = 0;
    let end = runes.length;
    while (i < end) {
      const mid = i + end >>> 1;
      if (runes[mid] < lo) i = mid + 1;
      else end = mid;
    }
    for (; i < runes.length && runes[i] <= hi; i++) for (let j2 = start[i]; j2 < start[i + 1]; j2++) {
      const f = partners[j2];
      if (f < lo || f > hi) this.appendRange(f, f);
    }
    return this;
  }
  appendClass(x2) {
    for (let i = 0; i < x2.length; i += 2) this.appendRange(x2[i], x2[i + 1]);
    return this;
  }
  appendFoldedClass(x2) {
    for (let i = 0; i < x2.length; i += 2) this.appendFoldedRange(x2[i], x2[i + 1]);
    return this;
  }
  appendNegatedClass(x2) {
    let nextLo = 0;
    for (let i = 0; i < x2.length; i += 2) {
      const lo = x2[i];
      const hi = x2[i + 1];
      if (nextLo <= lo - 1) this.appendRange(nextLo, lo - 1);
      nextLo = hi + 1;
    }
    if (nextLo <= Unicode.MAX_RUNE) this.appendRange(nextLo, Unicode.MAX_RUNE);
    return this;
  }
  appendTable(table) {
    for (let i = 0; i < table.length; ++i) {
      const lo = table.getLo(i);
      const hi = table.getHi(i);
      const stride = table.getStride(i);
      if (stride === 1) {
        this.appendRange(lo, hi);
        continue;
      }
      for (let c = lo; c <= hi; c += stride) this.appendRange(c, c);
    }
    return this;
  }
  appendNegatedTable(table) {
    let nextLo = 0;
    for (let i = 0; i < table.length; ++i) {
      const lo = table.getLo(i);
      const hi = table.getHi(i);
      const stride = table.getStride(i);
      if (stride === 1) {
        if (nextLo <= lo - 1) this.appendRange(nextLo, lo - 1);
        nextLo = hi + 1;
        continue;
      }
      for (let c = lo; c <= hi; c += stride) {
        if (nextLo <= c - 1) this.appendRange(nextLo, c - 1);
        nextLo = c + 1;
      }
    }
    if (nextLo <= Unicode.MAX_RUNE) this.appendRange(nextLo, Unicode.MAX_RUNE);
    return this;
  }
  appendTableWithSign(table, sign) {
    return sign < 0 ? this.appendNegatedTable(table) : this.appendTable(table);
  }
  negateClass() {
    let nextLo = 0;
    let w = 0;
    for (let i = 0; i < this.len; i += 2) {
      const lo = this.r[i];
      const hi = this.r[i + 1];
      if (nextLo <= lo - 1) {
        this.r[w] = nextLo;
        this.r[w + 1] = lo - 1;
        w += 2;
      }
      nextLo = hi + 1;
    }
    this.len = w;
    if (nextLo <= Unicode.MAX_RUNE) {
      this.r[this.len++] = nextLo;
      this.r[this.len++] = Unicode.MAX_RUNE;
    }
    return this;
  }
  appendClassWithSign(x2, sign) {
    return sign < 0 ? this.appendNegatedClass(x2) : this.appendClass(x2);
  }
  appendGroup(g, foldCase) {
    let cls = g.cls;
    if (foldCase) cls = new CharClass2().appendFoldedClass(cls).cleanClass().toArray();
    return this.appendClassWithSign(cls, g.sign);
  }
  toString() {
    return CharClass2.charClassToString(this.r, this.len);
  }
};
var StringIterator = class {
  constructor(str) {
    this.str = str;
    this.position = 0;
  }
  pos() {
    return this.position;
  }
  rewindTo(pos) {
    this.position = pos;
  }
  more() {
    return this.position < this.str.length;
  }
  peek() {
    return this.str.codePointAt(this.position);
  }
  skip(n3) {
    this.position += n3;
  }
  skipString(s) {
    this.position += s.length;
  }
  pop() {
    const r = this.str.codePointAt(this.position);
    this.position += Utils.charCount(r);
    return r;
  }
  lookingAt(s) {
    return this.str.startsWith(s, this.position);
  }
  rest() {
    return this.str.substring(this.position);
  }
  from(beforePos) {
    return this.str.substring(beforePos, this.position);
  }
  toString() {
    return this.rest();
  }
};
var Parser = class Parser2 {
  static ERR_INTERNAL_ERROR = "regexp/syntax: internal error";
  static ERR_INVALID_CHAR_RANGE = "invalid character class range";
  static ERR_INVALID_ESCAPE = "invalid escape sequence";
  static ERR_INVALID_NAMED_CAPTURE = "invalid named capture";
  static ERR_INVALID_PERL_OP = "invalid or unsupported Perl syntax";
  static ERR_INVALID_REPEAT_OP = "invalid nested repetition operator";
  static ERR_INVALID_REPEAT_SIZE = "invalid repeat count";
  static ERR_MISSING_BRACKET = "missing closing ]";
  static ERR_MISSING_PAREN = "missing closing )";
  static ERR_MISSING_REPEAT_ARGUMENT = "missing argument to repetition operator";
  static ERR_TRAILING_BACKSLASH = "trailing backslash at end of expression";
  static ERR_DUPLICATE_NAMED_CAPTURE = "duplicate capture group name";
  static ERR_UNEXPECTED_PAREN = "unexpected )";
  static ERR_NESTING_DEPTH = "expression nests too deeply";
  static ERR_LARGE = "expression too large";
  static ERR_INVALID_CAPTURE_IN_LOOKBEHIND = "invalid capture in lookbehind";
  static MAX_HEIGHT = 1e3;
  static MAX_GROUP_DEPTH = 250;
  static MAX_SIZE = 1398101;
  static MAX_RUNES = 33554432;
  static ANY_TABLE = new UnicodeRangeTable(new Uint32Array([
    0,
    Unicode.MAX_RUNE,
    1
  ]));
  static ASCII_TABLE = new UnicodeRangeTable(new Uint32Array([
    0,
    127,
    1
  ]));
  static ASCII_FOLD_TABLE = new UnicodeRangeTable(new Uint32Array([
    0,
    127,
    1,
    383,
    383,
    1,
    8490,
    8490,
    1
  ]));
  static unicodeTable(name) {
    if (name === "Any") return {
      tab: Parser2.ANY_TABLE,
      fold: Parser2.ANY_TABLE,
      sign: 1
    };
    if (name === "Ascii") return {
      tab: Parser2.ASCII_TABLE,
      fold: Parser2.ASCII_FOLD_TABLE,
      sign: 1
    };
    if (name === "Assigned") return {
      tab: UnicodeTables.CATEGORIES.get("Cn"),
      fold: UnicodeTables.CATEGORIES.get("Cn"),
      sign: -1
    };
    if (name === "Lc") return {
      tab: UnicodeTables.CATEGORIES.get("LC"),
      fold: UnicodeTables.FOLD_CATEGORIES.get("LC"),
      sign: 1
    };
    if (UnicodeTables.CATEGORIES.has(name)) return {
      tab: UnicodeTables.CATEGORIES.get(name),
      fold: UnicodeTables.FOLD_CATEGORIES.get(name),
      sign: 1
    };
    if (UnicodeTables.SCRIPTS.has(name)) return {
      tab: UnicodeTables.SCRIPTS.get(name),
      fold: UnicodeTables.FOLD_SCRIPT.get(name),
      sign: 1
    };
    return null;
  }
  static minFoldRune(r) {
    if (r < Unicode.MIN_FOLD || r > Unicode.MAX_FOLD) return r;
    let min = r;
    const r0 = r;
    for (r = Unicode.simpleFold(r); r !== r0; r = Unicode.simpleFold(r)) if (min > r) min = r;
    return min;
  }
  static leadingRegexp(re2) {
    if (re2.op === Regexp.Op.EMPTY_MATCH) return null;
    if (re2.op === Regexp.Op.CONCAT && re2.subs.length > 0) {
      const sub = re2.subs[0];
      if (sub.op === Regexp.Op.EMPTY_MATCH) return null;
      return sub;
    }
    return re2;
  }
  static literalRegexp(s, flags) {
    const re2 = new Regexp(Regexp.Op.LITERAL);
    re2.flags = flags;
    re2.runes = Utils.stringToRunes(s);
    return re2;
  }
  /**
  * Parse regular expression pattern {@code pattern} with mode flags {@code flags}.
  * @param {string} pattern
  * @param {number} flags
  */
  static parse(pattern, flags) {
    return new Parser2(pattern, flags).parseInternal();
  }
  static parseRepeat(t) {
    const start = t.pos();
    if (!t.more() || !t.lookingAt("{")) return -1;
    t.skip(1);
    const min = Parser2.parseInt(t);
    if (min === -1) return -1;
    if (!t.more()) return -1;
    let max;
    if (!t.lookingAt(",")) max = min;
    else {
      t.skip(1);
      if (!t.more()) return -1;
      if (t.lookingAt("}")) max = -1;
      else if ((max = Parser2.parseInt(t)) === -1) return -1;
    }
    if (!t.more() || !t.lookingAt("}")) return -1;
    t.skip(1);
    if (min < 0 || min > 1e3 || max === -2 || max > 1e3 || max >= 0 && min > max) throw new RE2JSSyntaxException(Parser2.ERR_INVALID_REPEAT_SIZE, t.from(start));
    return min << 16 | max & Unicode.MAX_BMP;
  }
  static isValidCaptureName(name) {
    if (name.length === 0) return false;
    for (let i = 0; i < name.length; i++) {
      const c = name.codePointAt(i);
      if (c !== Codepoint.CODES["_"] && !Utils.isalnum(c)) return false;
    }
    return true;
  }
  static parseInt(t) {
    const start = t.pos();
    while (t.more() && t.peek() >= Codepoint.CODES["0"] && t.peek() <= Codepoint.CODES["9"]) t.skip(1);
    const n3 = t.from(start);
    if (n3.length === 0 || n3.length > 1 && n3.codePointAt(0) === Codepoint.CODES["0"]) return -1;
    if (n3.length > 8) return -2;
    return parseInt(n3, 10);
  }
  static isCharClass(re2) {
    return re2.op === Regexp.Op.LITERAL && re2.runes.length === 1 || re2.op === Regexp.Op.CHAR_CLASS || re2.op === Regexp.Op.ANY_CHAR_NOT_NL || re2.op === Regexp.Op.ANY_CHAR;
  }
  static matchRune(re2, r) {
    switch (re2.op) {
      case Regexp.Op.LITERAL:
        return re2.runes.length === 1 && re2.runes[0] === r;
      case Regexp.Op.CHAR_CLASS:
        for (let i = 0; i < re2.runes.length; i += 2) if (re2.runes[i] <= r && r <= re2.runes[i + 1]) return true;
        return false;
      case Regexp.Op.ANY_CHAR_NOT_NL:
        return r !== Codepoint.CODES["\n"];
      case Regexp.Op.ANY_CHAR:
        return true;
    }
    return false;
  }
  static mergeCharClass(dst, src) {
    switch (dst.op) {
      case Regexp.Op.ANY_CHAR:
        break;
      case Regexp.Op.ANY_CHAR_NOT_NL:
        if (Parser2.matchRune(src, Codepoint.CODES["\n"])) dst.op = Regexp.Op.ANY_CHAR;
        break;
      case Regexp.Op.CHAR_CLASS: {
        const cc = new CharClass(Array.isArray(dst.runes) ? dst.runes : Array.from(dst.runes));
        if (src.op === Regexp.Op.LITERAL) cc.appendLiteral(src.runes[0], src.flags);
        else cc.appendClass(src.runes);
        dst.runes = cc.toGrowableArray();
        break;
      }
      case Regexp.Op.LITERAL:
        if (src.runes[0] === dst.runes[0] && src.flags === dst.flags) break;
        dst.op = Regexp.Op.CHAR_CLASS;
        dst.runes = new CharClass().appendLiteral(dst.runes[0], dst.flags).appendLiteral(src.runes[0], src.flags).toGrowableArray();
    }
  }
  static parseEscape(t) {
    const startPos = t.pos();
    t.skip(1);
    if (!t.more()) throw new RE2JSSyntaxException(Parser2.ERR_TRAILING_BACKSLASH);
    let c = t.pop();
    bigswitch: switch (c) {
      case Codepoint.CODES["1"]:
      case Codepoint.CODES["2"]:
      case Codepoint.CODES["3"]:
      case Codepoint.CODES["4"]:
      case Codepoint.CODES["5"]:
      case Codepoint.CODES["6"]:
      case Codepoint.CODES["7"]:
        if (!t.more() || t.peek() < Codepoint.CODES["0"] || t.peek() > Codepoint.CODES["7"]) break;
      case Codepoint.CODES["0"]: {
        let r = c - Codepoint.CODES["0"];
        for (let i = 1; i < 3; i++) {
          if (!t.more() || t.peek() < Codepoint.CODES["0"] || t.peek() > Codepoint.CODES["7"]) break;
          r = r * 8 + t.peek() - Codepoint.CODES["0"];
          t.skip(1);
        }
        return r;
      }
      case Codepoint.CODES["x"]: {
        if (!t.more()) break;
        c = t.pop();
        if (c === Codepoint.CODES["{"]) {
          let nhex = 0;
          let r = 0;
          while (true) {
            if (!t.more()) break bigswitch;
            c = t.pop();
            if (c === Codepoint.CODES["}"]) break;
            const v = Utils.unhex(c);
            if (v < 0) break bigswitch;
            r = r * 16 + v;
            if (r > Unicode.MAX_RUNE) break bigswitch;
            nhex++;
          }
          if (nhex === 0) break bigswitch;
          return r;
        }
        const x2 = Utils.unhex(c);
        if (!t.more()) break;
        c = t.pop();
        const y2 = Utils.unhex(c);
        if (x2 < 0 || y2 < 0) break;
        return x2 * 16 + y2;
      }
      case Codepoint.CODES["a"]:
        return Codepoint.CODES["\x07"];
      case Codepoint.CODES["f"]:
        return Codepoint.CODES["\f"];
      case Codepoint.CODES["n"]:
        return Codepoint.CODES["\n"];
      case Codepoint.CODES["r"]:
        return Codepoint.CODES["\r"];
      case Codepoint.CODES["t"]:
        return Codepoint.CODES["	"];
      case Codepoint.CODES["v"]:
        return Codepoint.CODES["\v"];
      default:
        if (c <= Unicode.MAX_ASCII && !Utils.isalnum(c)) return c;
    }
    throw new RE2JSSyntaxException(Parser2.ERR_INVALID_ESCAPE, t.from(startPos));
  }
  static parseClassChar(t, wholeClassPos) {
    if (!t.more()) throw new RE2JSSyntaxException(Parser2.ERR_MISSING_BRACKET, t.from(wholeClassPos));
    if (t.lookingAt("\\")) return Parser2.parseEscape(t);
    return t.pop();
  }
  static hasCapture(re2) {
    if (re2 === null) return false;
    const stack = [re2];
    while (stack.length > 0) {
      const cur = stack.pop();
      if (cur.op === Regexp.Op.CAPTURE) return true;
      for (let i = 0; i < cur.subs.length; i++) stack.push(cur.subs[i]);
    }
    return false;
  }
  constructor(wholeRegexp, flags = 0) {
    this.wholeRegexp = wholeRegexp;
    this.flags = flags;
    this.numCap = 0;
    this.namedGroups = /* @__PURE__ */ Object.create(null);
    this.stack = [];
    this.free = null;
    this.numRegexp = 0;
    this.numRunes = 0;
    this.repeats = 0;
    this.height = null;
    this.size = null;
    this.nlb = 0;
    this.groupDepth = 0;
    this.posixFrom = -1;
    this.posixEnd = -1;
  }
  newRegexp(op) {
    let re2 = this.free;
    if (re2 !== null && re2.subs !== null && re2.subs.length > 0) {
      this.free = re2.subs[0];
      re2.reinit();
      re2.op = op;
    } else {
      re2 = new Regexp(op);
      this.numRegexp += 1;
    }
    return re2;
  }
  forget(re2) {
    if (this.height !== null) this.height.delete(re2);
    if (this.size !== null) this.size.delete(re2);
  }
  reuse(re2) {
    this.forget(re2);
    if (re2.subs !== null && re2.subs.length > 0) re2.subs[0] = this.free;
    this.free = re2;
  }
  checkLimits(re2) {
    if (this.numRunes > Parser2.MAX_RUNES) throw new RE2JSSyntaxException(Parser2.ERR_LARGE);
    this.checkSize(re2);
    this.checkHeight(re2);
  }
  forgetLimits(re2) {
    this.tracksSize(re2);
    this.tracksHeight();
    this.forget(re2);
  }
  checkSize(re2) {
    if (this.tracksSize(re2) && this.calcSize(re2) > Parser2.MAX_SIZE) throw new RE2JSSyntaxException(Parser2.ERR_LARGE);
  }
  tracksSize(re2) {
    if (this.size === null) {
      if (this.repeats === 0) this.repeats = 1;
      if (re2.op === Regexp.Op.REPEAT) {
        let n3 = re2.max;
        if (n3 === -1) n3 = re2.min;
        if (n3 <= 0) n3 = 1;
        if (n3 > Math.floor(Parser2.MAX_SIZE / this.repeats)) this.repeats = Parser2.MAX_SIZE;
        else this.repeats *= n3;
      }
      if (this.numRegexp < Math.floor(Parser2.MAX_SIZE / this.repeats)) return false;
      this.size = /* @__PURE__ */ new Map();
      for (let reEx of this.stack) this.checkSize(reEx);
    }
    return true;
  }
  calcSize(re2) {
    if (this.size === null) this.size = /* @__PURE__ */ new Map();
    else if (this.size.has(re2)) return this.size.get(re2);
    const sizes = this.size;
    const stack = [re2];
    while (stack.length > 0) {
      const cur = stack[stack.length - 1];
      const subs = cur.subs;
      let pending = false;
      for (let i = 0; i < subs.length; i++) if (!sizes.has(subs[i])) {
        stack.push(subs[i]);
        pending = true;
      }
      if (pending) continue;
      stack.pop();
      sizes.set(cur, Parser2.sizeOf(cur, sizes));
    }
    return sizes.get(re2);
  }
  static sizeOf(re2, sizes) {
    let size = 0;
    switch (re2.op) {
      case Regexp.Op.LITERAL:
        size = re2.runes.length;
        break;
      case Regexp.Op.PLB:
      case Regexp.Op.NLB:
        size = 4 + sizes.get(re2.subs[0]);
        break;
      case Regexp.Op.CAPTURE:
      case Regexp.Op.STAR:
        size = 2 + sizes.get(re2.subs[0]);
        break;
      case Regexp.Op.PLUS:
      case Regexp.Op.QUEST:
        size = 1 + sizes.get(re2.subs[0]);
        break;
      case Regexp.Op.CONCAT:
        for (let i = 0; i < re2.subs.length; i++) size = size + sizes.get(re2.subs[i]);
        break;
      case Regexp.Op.ALTERNATE:
        for (let i = 0; i < re2.subs.length; i++) size = size + sizes.get(re2.subs[i]);
        if (re2.subs.length > 1) size = size + re2.subs.length - 1;
        break;
      case Regexp.Op.REPEAT: {
        const sub = sizes.get(re2.subs[0]);
        if (re2.max === -1) {
          if (re2.min === 0) size = 2 + sub;
          else size = 1 + re2.min * sub;
          break;
        }
        size = re2.max * sub + (re2.max - re2.min);
        break;
      }
    }
    return Math.max(1, size);
  }
  checkHeight(re2) {
    if (this.tracksHeight() && this.calcHeight(re2) > Parser2.MAX_HEIGHT) throw new RE2JSSyntaxException(Parser2.ERR_NESTING_DEPTH);
  }
  tracksHeight() {
    if (this.numRegexp < Parser2.MAX_HEIGHT) return false;
    if (this.height === null) {
      this.height = /* @__PURE__ */ new Map();
      for (let reEx of this.stack) this.checkHeight(reEx);
    }
    return true;
  }
  calcHeight(re2) {
    if (this.height === null) this.height = /* @__PURE__ */ new Map();
    else if (this.height.has(re2)) return this.height.get(re2);
    const heights = this.height;
    const stack = [re2];
    while (stack.length > 0) {
      const cur = stack[stack.length - 1];
      const subs = cur.subs;
      let h = 1;
      let pending = false;
      for (let i = 0; i < subs.length; i++) {
        const hsub = heights.get(subs[i]);
        if (hsub === void 0) {
          stack.push(subs[i]);
          pending = true;
        } else if (h < 1 + hsub) h = 1 + hsub;
      }
      if (pending) continue;
      stack.pop();
      heights.set(cur, h);
    }
    return heights.get(re2);
  }
  pop() {
    return this.stack.pop();
  }
  popToPseudo() {
    const n3 = this.stack.length;
    let i = n3;
    while (i > 0 && !Regexp.isPseudoOp(this.stack[i - 1].op)) i--;
    return this.stack.splice(i, n3 - i);
  }
  push(re2) {
    this.numRunes += re2.runes.length;
    return this.repush(re2);
  }
  repush(re2) {
    if (re2.op === Regexp.Op.CHAR_CLASS && re2.runes.length === 2 && re2.runes[0] === re2.runes[1]) {
      if (this.maybeConcat(re2.runes[0], this.flags & ~RE2Flags.FOLD_CASE)) return null;
      re2.op = Regexp.Op.LITERAL;
      re2.runes = [re2.runes[0]];
      re2.flags = this.flags & ~RE2Flags.FOLD_CASE;
    } else if (re2.op === Regexp.Op.CHAR_CLASS && re2.runes.length === 4 && re2.runes[0] === re2.runes[1] && re2.runes[2] === re2.runes[3] && Unicode.simpleFold(re2.runes[0]) === re2.runes[2] && Unicode.simpleFold(re2.runes[2]) === re2.runes[0] || re2.op === Regexp.Op.CHAR_CLASS && re2.runes.length === 2 && re2.runes[0] + 1 === re2.runes[1] && Unicode.simpleFold(re2.runes[0]) === re2.runes[1] && Unicode.simpleFold(re2.runes[1]) === re2.runes[0]) {
      if (this.maybeConcat(re2.runes[0], this.flags | RE2Flags.FOLD_CASE)) return null;
      re2.op = Regexp.Op.LITERAL;
      re2.runes = [re2.runes[0]];
      re2.flags = this.flags | RE2Flags.FOLD_CASE;
    } else this.maybeConcat(-1, 0);
    this.stack.push(re2);
    this.checkLimits(re2);
    return re2;
  }
  maybeConcat(r, flags) {
    const n3 = this.stack.length;
    if (n3 < 2) return false;
    const re1 = this.stack[n3 - 1];
    const re2 = this.stack[n3 - 2];
    if (re1.op !== Regexp.Op.LITERAL || re2.op !== Regexp.Op.LITERAL || (re1.flags & RE2Flags.FOLD_CASE) !== (re2.flags & RE2Flags.FOLD_CASE)) return false;
    if (!Array.isArray(re2.runes)) re2.runes = Array.from(re2.runes);
    for (let i = 0; i < re1.runes.length; i++) re2.runes.push(re1.runes[i]);
    this.forget(re2);
    if (r >= 0) {
      re1.runes = [r];
      re1.flags = flags;
      this.forget(re1);
      return true;
    }
    this.pop();
    this.reuse(re1);
    return false;
  }
  newLiteral(r, flags) {
    const re2 = this.newRegexp(Regexp.Op.LITERAL);
    re2.flags = flags;
    if ((flags & RE2Flags.FOLD_CASE) !== 0) r = Parser2.minFoldRune(r);
    re2.runes = [r];
    return re2;
  }
  literal(r) {
    this.push(this.newLiteral(r, this.flags));
  }
  op(op) {
    const re2 = this.newRegexp(op);
    re2.flags = this.flags;
    return this.push(re2);
  }
  leftParen() {
    if (this.groupDepth >= Parser2.MAX_GROUP_DEPTH) throw new RE2JSSyntaxException(Parser2.ERR_NESTING_DEPTH);
    this.groupDepth++;
    return this.op(Regexp.Op.LEFT_PAREN);
  }
  repeat(op, min, max, beforePos, t, lastRepeatPos) {
    let flags = this.flags;
    if ((flags & RE2Flags.PERL_X) !== 0) {
      if (t.more() && t.lookingAt("?")) {
        t.skip(1);
        flags ^= RE2Flags.NON_GREEDY;
      }
      if (lastRepeatPos !== -1) throw new RE2JSSyntaxException(Parser2.ERR_INVALID_REPEAT_OP, t.from(lastRepeatPos));
    }
    const n3 = this.stack.length;
    if (n3 === 0) throw new RE2JSSyntaxException(Parser2.ERR_MISSING_REPEAT_ARGUMENT, t.from(beforePos));
    const sub = this.stack[n3 - 1];
    if (Regexp.isPseudoOp(sub.op)) throw new RE2JSSyntaxException(Parser2.ERR_MISSING_REPEAT_ARGUMENT, t.from(beforePos));
    const re2 = this.newRegexp(op);
    re2.min = min;
    re2.max = max;
    re2.flags = flags;
    re2.subs = [sub];
    this.stack[n3 - 1] = re2;
    this.checkLimits(re2);
    if (op === Regexp.Op.REPEAT && (min >= 2 || max >= 2) && !this.repeatIsValid(re2, 1e3)) throw new RE2JSSyntaxException(Parser2.ERR_INVALID_REPEAT_SIZE, t.from(beforePos));
  }
  repeatIsValid(re2, n3) {
    const stack = [re2];
    const limits = [n3];
    while (stack.length > 0) {
      const cur = stack.pop();
      let limit = limits.pop();
      if (cur.op === Regexp.Op.REPEAT) {
        let m2 = cur.max;
        if (m2 === 0) continue;
        if (m2 < 0) m2 = cur.min;
        if (m2 > limit) return false;
        if (m2 > 0) limit = Math.trunc(limit / m2);
      }
      for (let i = 0; i < cur.subs.length; i++) {
        stack.push(cur.subs[i]);
        limits.push(limit);
      }
    }
    return true;
  }
  concat() {
    this.maybeConcat(-1, 0);
    const subs = this.popToPseudo();
    if (subs.length === 0) return this.push(this.newRegexp(Regexp.Op.EMPTY_MATCH));
    return this.repush(this.collapse(subs, Regexp.Op.CONCAT));
  }
  alternate() {
    const subs = this.popToPseudo();
    if (subs.length > 0) this.cleanAlt(subs[subs.length - 1]);
    if (subs.length === 0) return this.push(this.newRegexp(Regexp.Op.NO_MATCH));
    return this.repush(this.collapse(subs, Regexp.Op.ALTERNATE));
  }
  cleanAlt(re2) {
    if (re2.op === Regexp.Op.CHAR_CLASS) {
      if (!(re2.runes instanceof Int32Array) || !CharClass.isClean(re2.runes, re2.runes.length)) re2.runes = new CharClass(Array.from(re2.runes)).cleanClass().toArray();
      if (re2.runes.length === 2 && re2.runes[0] === 0 && re2.runes[1] === Unicode.MAX_RUNE) {
        re2.runes = Utils.EMPTY_RUNES;
        re2.op = Regexp.Op.ANY_CHAR;
      } else if (re2.runes.length === 4 && re2.runes[0] === 0 && re2.runes[1] === Codepoint.CODES["\n"] - 1 && re2.runes[2] === Codepoint.CODES["\n"] + 1 && re2.runes[3] === Unicode.MAX_RUNE) {
        re2.runes = Utils.EMPTY_RUNES;
        re2.op = Regexp.Op.ANY_CHAR_NOT_NL;
      }
    }
  }
  collapse(subs, op) {
    if (subs.length === 1) return subs[0];
    const re2 = this.hoist(subs, op);
    if (op === Regexp.Op.ALTERNATE) return this.alternation(re2, this.factor(re2.subs));
    return re2;
  }
  hoist(subs, op) {
    const sized = op === Regexp.Op.CONCAT && this.size !== null;
    const leveled = op === Regexp.Op.CONCAT && this.height !== null;
    let size = 0;
    let height = 0;
    let len = 0;
    for (let sub of subs) len += sub.op === op ? sub.subs.length : 1;
    let newsubs = new Array(len).fill(null);
    let i = 0;
    for (let sub of subs) if (sub.op === op) {
      if (sub.subs.length > 0) {
        if (sized) size += this.calcSize(sub);
        if (leveled) height = Math.max(height, this.calcHeight(sub) - 1);
      }
      for (let j2 = 0; j2 < sub.subs.length; j2++) newsubs[i++] = sub.subs[j2];
      this.reuse(sub);
    } else {
      if (sized) size += this.calcSize(sub);
      if (leveled) height = Math.max(height, this.calcHeight(sub));
      newsubs[i++] = sub;
    }
    const re2 = this.newRegexp(op);
    re2.subs = newsubs;
    if (sized) this.size.set(re2, Math.max(1, size));
    if (leveled) this.height.set(re2, 1 + height);
    return re2;
  }
  alternation(re2, subs) {
    re2.subs = subs;
    if (re2.subs.length === 1) {
      const old = re2;
      re2 = re2.subs[0];
      this.reuse(old);
    }
    return re2;
  }
  factor(array2) {
    if (array2.length < 2) return array2;
    const stack = [];
    let frame = Parser2.factorFrame(array2, null);
    for (; ; ) {
      const suffixes = frame.round === 1 ? this.factorRound1(frame) : this.factorRound2(frame);
      if (suffixes !== null) {
        stack.push(frame);
        if (stack.length >= Parser2.MAX_HEIGHT) throw new RE2JSSyntaxException(Parser2.ERR_NESTING_DEPTH);
        const alt = this.hoist(suffixes, Regexp.Op.ALTERNATE);
        frame = Parser2.factorFrame(alt.subs, alt);
        continue;
      }
      if (frame.round === 1) {
        frame.round = 2;
        frame.lensub = frame.lenout;
        frame.lenout = 0;
        frame.start = 0;
        frame.i = 0;
        continue;
      }
      let lensub = this.factorRound3(frame.array, frame.lenout);
      lensub = Parser2.factorRound4(frame.array, lensub);
      const out = frame.array.slice(0, lensub);
      if (stack.length === 0) return out;
      const suffix = this.alternation(frame.alt, out);
      frame = stack.pop();
      const re2 = this.newRegexp(Regexp.Op.CONCAT);
      re2.subs = [frame.prefix, suffix];
      frame.prefix = null;
      frame.array[frame.lenout++] = re2;
    }
  }
  static factorFrame(array2, alt) {
    return {
      array: array2,
      alt,
      round: 1,
      lensub: array2.length,
      lenout: 0,
      i: 0,
      start: 0,
      str: null,
      strlen: 0,
      strflags: 0,
      first: null,
      prefix: null
    };
  }
  factorRound1(f) {
    const array2 = f.array;
    for (; f.i <= f.lensub; f.i++) {
      const i = f.i;
      let istr = null;
      let istrlen = 0;
      let iflags = 0;
      if (i < f.lensub) {
        let re2 = array2[i];
        if (re2.op === Regexp.Op.CONCAT && re2.subs.length > 0) re2 = re2.subs[0];
        if (re2.op === Regexp.Op.LITERAL) {
          istr = re2.runes;
          istrlen = re2.runes.length;
          iflags = re2.flags & RE2Flags.FOLD_CASE;
        }
        if (iflags === f.strflags) {
          let same = 0;
          while (same < f.strlen && same < istrlen && f.str[same] === istr[same]) same++;
          if (same > 0) {
            f.strlen = same;
            continue;
          }
        }
      }
      let suffixes = null;
      if (i === f.start) {
      } else if (i === f.start + 1) array2[f.lenout++] = array2[f.start];
      else {
        const prefix = this.newRegexp(Regexp.Op.LITERAL);
        prefix.flags = f.strflags;
        prefix.runes = f.str.slice(0, f.strlen);
        for (let j2 = f.start; j2 < i; j2++) {
          array2[j2] = this.removeLeadingString(array2[j2], f.strlen);
          this.forgetLimits(array2[j2]);
        }
        f.prefix = prefix;
        suffixes = array2.slice(f.start, i);
      }
      f.start = i;
      f.str = istr;
      f.strlen = istrlen;
      f.strflags = iflags;
      if (suffixes !== null) {
        f.i++;
        return suffixes;
      }
    }
    return null;
  }
  factorRound2(f) {
    const array2 = f.array;
    for (; f.i <= f.lensub; f.i++) {
      const i = f.i;
      let ifirst = null;
      if (i < f.lensub) {
        ifirst = Parser2.leadingRegexp(array2[i]);
        if (f.first !== null && f.first.equals(ifirst) && (Parser2.isCharClass(f.first) || f.first.op === Regexp.Op.REPEAT && f.first.min === f.first.max && Parser2.isCharClass(f.first.subs[0]))) continue;
      }
      let suffixes = null;
      if (i === f.start) {
      } else if (i === f.start + 1) array2[f.lenout++] = array2[f.start];
      else {
        for (let j2 = f.start; j2 < i; j2++) {
          const reuse = j2 !== f.start;
          array2[j2] = this.removeLeadingRegexp(array2[j2], reuse);
          this.forgetLimits(array2[j2]);
        }
        f.prefix = f.first;
        suffixes = array2.slice(f.start, i);
      }
      f.start = i;
      f.first = ifirst;
      if (suffixes !== null) {
        f.i++;
        return suffixes;
      }
    }
    return null;
  }
  factorRound3(array2, lensub) {
    let start = 0;
    let lenout = 0;
    for (let i = 0; i <= lensub; i++) {
      if (i < lensub && Parser2.isCharClass(array2[i])) continue;
      if (i === start) {
      } else if (i === start + 1) array2[lenout++] = array2[start];
      else {
        let max = start;
        for (let j2 = start + 1; j2 < i; j2++) {
          const subMax = array2[max];
          const subJ = array2[j2];
          if (subMax.op < subJ.op || subMax.op === subJ.op && (subMax.runes !== null ? subMax.runes.length : 0) < (subJ.runes !== null ? subJ.runes.length : 0)) max = j2;
        }
        const tmp = array2[start];
        array2[start] = array2[max];
        array2[max] = tmp;
        for (let j2 = start + 1; j2 < i; j2++) {
          Parser2.mergeCharClass(array2[start], array2[j2]);
          this.reuse(array2[j2]);
        }
        this.cleanAlt(array2[start]);
        array2[lenout++] = array2[start];
      }
      if (i < lensub) array2[lenout++] = array2[i];
      start = i + 1;
    }
    return lenout;
  }
  static factorRound4(array2, lensub) {
    let lenout = 0;
    for (let i = 0; i < lensub; ++i) {
      if (i + 1 < lensub && array2[i].op === Regexp.Op.EMPTY_MATCH && array2[i + 1].op === Regexp.Op.EMPTY_MATCH) continue;
      array2[lenout++] = array2[i];
    }
    return lenout;
  }
  removeLeadingString(re2, n3) {
    if (re2.op === Regexp.Op.CONCAT && re2.subs.length > 0) {
      const sub = this.removeLeadingString(re2.subs[0], n3);
      re2.subs[0] = sub;
      if (sub.op === Regexp.Op.EMPTY_MATCH) {
        this.reuse(sub);
        switch (re2.subs.length) {
          case 0:
          case 1:
            re2.op = Regexp.Op.EMPTY_MATCH;
            re2.subs = Regexp.emptySubs();
            break;
          case 2: {
            const old = re2;
            re2 = re2.subs[1];
            this.reuse(old);
            break;
          }
          default:
            re2.subs.shift();
        }
      }
      return re2;
    }
    if (re2.op === Regexp.Op.LITERAL) {
      if (!(re2.runes instanceof Int32Array)) re2.runes = new Int32Array(re2.runes);
      re2.runes = re2.runes.subarray(n3);
      this.forget(re2);
      if (re2.runes.length === 0) {
        re2.op = Regexp.Op.EMPTY_MATCH;
        re2.runes = Utils.EMPTY_RUNES;
      }
    }
    return re2;
  }
  removeLeadingRegexp(re2, reuse) {
    if (re2.op === Regexp.Op.CONCAT && re2.subs.length > 0) {
      if (reuse) this.reuse(re2.subs[0]);
      re2.subs.shift();
      switch (re2.subs.length) {
        case 0:
          re2.op = Regexp.Op.EMPTY_MATCH;
          re2.subs = Regexp.emptySubs();
          break;
        case 1: {
          const old = re2;
          re2 = re2.subs[0];
          this.reuse(old);
          break;
        }
      }
      return re2;
    }
    if (reuse) this.reuse(re2);
    return this.newRegexp(Regexp.Op.EMPTY_MATCH);
  }
  parseInternal() {
    if ((this.flags & RE2Flags.LITERAL) !== 0) return Parser2.literalRegexp(this.wholeRegexp, this.flags);
    let lastRepeatPos = -1;
    let min = -1;
    let max = -1;
    const t = new StringIterator(this.wholeRegexp);
    while (t.more()) {
      let repeatPos = -1;
      bigswitch: switch (t.peek()) {
        case Codepoint.CODES["("]:
          if ((this.flags & RE2Flags.LOOKBEHIND) !== 0) {
            if (t.lookingAt("(?<=")) {
              this.parsePosLookBehind();
              t.skip(4);
              break;
            }
            if (t.lookingAt("(?<!")) {
              this.parseNegLookBehind();
              t.skip(4);
              break;
            }
          }
          if ((this.flags & RE2Flags.PERL_X) !== 0 && t.lookingAt("(?")) {
            this.parsePerlFlags(t);
            break;
          }
          this.leftParen().cap = ++this.numCap;
          t.skip(1);
          break;
        case Codepoint.CODES["|"]:
          this.parseVerticalBar();
          t.skip(1);
          break;
        case Codepoint.CODES[")"]:
          this.parseRightParen();
          t.skip(1);
          break;
        case Codepoint.CODES["^"]:
          if ((this.flags & RE2Flags.ONE_LINE) !== 0) this.op(Regexp.Op.BEGIN_TEXT);
          else this.op(Regexp.Op.BEGIN_LINE);
          t.skip(1);
          break;
        case Codepoint.CODES["$"]:
          if ((this.flags & RE2Flags.ONE_LINE) !== 0) this.op(Regexp.Op.END_TEXT).flags |= RE2Flags.WAS_DOLLAR;
          else this.op(Regexp.Op.END_LINE);
          t.skip(1);
          break;
        case Codepoint.CODES["."]:
          if ((this.flags & RE2Flags.DOT_NL) !== 0) this.op(Regexp.Op.ANY_CHAR);
          else this.op(Regexp.Op.ANY_CHAR_NOT_NL);
          t.skip(1);
          break;
        case Codepoint.CODES["["]:
          this.parseClass(t);
          break;
        case Codepoint.CODES["*"]:
        case Codepoint.CODES["+"]:
        case Codepoint.CODES["?"]: {
          repeatPos = t.pos();
          let op = null;
          switch (t.pop()) {
            case Codepoint.CODES["*"]:
              op = Regexp.Op.STAR;
              break;
            case Codepoint.CODES["+"]:
              op = Regexp.Op.PLUS;
              break;
            case Codepoint.CODES["?"]:
              op = Regexp.Op.QUEST;
          }
          this.repeat(op, min, max, repeatPos, t, lastRepeatPos);
          break;
        }
        case Codepoint.CODES["{"]: {
          const before = t.pos();
          const minMax = Parser2.parseRepeat(t);
          if (minMax < 0) {
            t.rewindTo(before);
            this.literal(t.pop());
            break;
          }
          repeatPos = before;
          min = minMax >> 16;
          max = (minMax & Unicode.MAX_BMP) << 16 >> 16;
          this.repeat(Regexp.Op.REPEAT, min, max, repeatPos, t, lastRepeatPos);
          break;
        }
        case Codepoint.CODES["\\"]: {
          const savedPos = t.pos();
          t.skip(1);
          if ((this.flags & RE2Flags.PERL_X) !== 0 && t.more()) switch (t.pop()) {
            case Codepoint.CODES["A"]:
              this.op(Regexp.Op.BEGIN_TEXT);
              break bigswitch;
            case Codepoint.CODES["b"]:
              this.op(Regexp.Op.WORD_BOUNDARY);
              break bigswitch;
            case Codepoint.CODES["B"]:
              this.op(Regexp.Op.NO_WORD_BOUNDARY);
              break bigswitch;
            case Codepoint.CODES["C"]:
              throw new RE2JSSyntaxException(Parser2.ERR_INVALID_ESCAPE, "\\C");
            case Codepoint.CODES["Q"]: {
              let lit = t.rest();
              const i = lit.indexOf("\\E");
              if (i >= 0) {
                lit = lit.substring(0, i);
                t.skipString(lit);
                t.skipString("\\E");
              } else t.skipString(lit);
              let j2 = 0;
              while (j2 < lit.length) {
                const codepoint = lit.codePointAt(j2);
                this.literal(codepoint);
                j2 += Utils.charCount(codepoint);
              }
              break bigswitch;
            }
            case Codepoint.CODES["z"]:
              this.op(Regexp.Op.END_TEXT);
              break bigswitch;
            default:
              t.rewindTo(savedPos);
          }
          else t.rewindTo(savedPos);
          const re2 = this.newRegexp(Regexp.Op.CHAR_CLASS);
          re2.flags = this.flags;
          if (t.lookingAt("\\p") || t.lookingAt("\\P")) {
            const cc2 = new CharClass();
            if (this.parseUnicodeClass(t, cc2)) {
              re2.runes = cc2.toArray();
              this.push(re2);
              break bigswitch;
            }
          }
          const cc = new CharClass();
          if (this.parsePerlClassEscape(t, cc)) {
            re2.runes = cc.toArray();
            this.push(re2);
            break bigswitch;
          }
          t.rewindTo(savedPos);
          this.reuse(re2);
          this.literal(Parser2.parseEscape(t));
          break;
        }
        default:
          this.literal(t.pop());
      }
      lastRepeatPos = repeatPos;
    }
    this.concat();
    if (this.swapVerticalBar()) this.pop();
    this.alternate();
    if (this.stack.length !== 1) throw new RE2JSSyntaxException(Parser2.ERR_MISSING_PAREN, this.wholeRegexp);
    this.stack[0].namedGroups = Object.freeze(this.namedGroups);
    return this.stack[0];
  }
  parsePerlFlags(t) {
    const startPos = t.pos();
    const s = t.rest();
    if (s.startsWith("(?P<") || s.startsWith("(?<")) {
      const begin = s.charAt(2) === "P" ? 4 : 3;
      const end = s.indexOf(">");
      if (end < 0) throw new RE2JSSyntaxException(Parser2.ERR_INVALID_NAMED_CAPTURE, s);
      const name = s.substring(begin, end);
      t.skipString(name);
      t.skip(begin + 1);
      if (!Parser2.isValidCaptureName(name)) throw new RE2JSSyntaxException(Parser2.ERR_INVALID_NAMED_CAPTURE, s.substring(0, end + 1));
      const re2 = this.leftParen();
      re2.cap = ++this.numCap;
      if (this.namedGroups[name]) throw new RE2JSSyntaxException(Parser2.ERR_DUPLICATE_NAMED_CAPTURE, name);
      this.namedGroups[name] = this.numCap;
      re2.name = name;
      return;
    }
    t.skip(2);
    let flags = this.flags;
    let sign = 1;
    let sawFlag = false;
    loop: while (t.more()) {
      const c = t.pop();
      switch (c) {
        case Codepoint.CODES["i"]:
          flags |= RE2Flags.FOLD_CASE;
          sawFlag = true;
          break;
        case Codepoint.CODES["m"]:
          flags &= ~RE2Flags.ONE_LINE;
          sawFlag = true;
          break;
        case Codepoint.CODES["s"]:
          flags |= RE2Flags.DOT_NL;
          sawFlag = true;
          break;
        case Codepoint.CODES["U"]:
          flags |= RE2Flags.NON_GREEDY;
          sawFlag = true;
          break;
        case Codepoint.CODES["-"]:
          if (sign < 0) break loop;
          sign = -1;
          flags = ~flags;
          sawFlag = false;
          break;
        case Codepoint.CODES[":"]:
        case Codepoint.CODES[")"]:
          if (sign < 0) {
            if (!sawFlag) break loop;
            flags = ~flags;
          }
          if (c === Codepoint.CODES[":"]) this.leftParen();
          this.flags = flags;
          return;
        default:
          break loop;
      }
    }
    throw new RE2JSSyntaxException(Parser2.ERR_INVALID_PERL_OP, t.from(startPos));
  }
  parsePosLookBehind() {
    const re2 = this.leftParen();
    re2.lb = ++this.nlb;
    return re2;
  }
  parseNegLookBehind() {
    const re2 = this.leftParen();
    re2.lb = -++this.nlb;
    return re2;
  }
  parseVerticalBar() {
    this.concat();
    if (!this.swapVerticalBar()) this.op(Regexp.Op.VERTICAL_BAR);
  }
  swapVerticalBar() {
    const n3 = this.stack.length;
    if (n3 >= 3 && this.stack[n3 - 2].op === Regexp.Op.VERTICAL_BAR && Parser2.isCharClass(this.stack[n3 - 1]) && Parser2.isCharClass(this.stack[n3 - 3])) {
      let re1 = this.stack[n3 - 1];
      let re3 = this.stack[n3 - 3];
      if (re1.op > re3.op) {
        const tmp = re3;
        re3 = re1;
        re1 = tmp;
        this.stack[n3 - 3] = re3;
      }
      Parser2.mergeCharClass(re3, re1);
      this.reuse(re1);
      this.pop();
      return true;
    }
    if (n3 >= 2) {
      const re1 = this.stack[n3 - 1];
      const re2 = this.stack[n3 - 2];
      if (re2.op === Regexp.Op.VERTICAL_BAR) {
        if (n3 >= 3) this.cleanAlt(this.stack[n3 - 3]);
        this.stack[n3 - 2] = re1;
        this.stack[n3 - 1] = re2;
        return true;
      }
    }
    return false;
  }
  parseRightParen() {
    this.concat();
    if (this.swapVerticalBar()) this.pop();
    this.alternate();
    if (this.stack.length < 2) throw new RE2JSSyntaxException(Parser2.ERR_UNEXPECTED_PAREN, this.wholeRegexp);
    const re1 = this.pop();
    const re2 = this.pop();
    if (re2.op !== Regexp.Op.LEFT_PAREN) throw new RE2JSSyntaxException(Parser2.ERR_UNEXPECTED_PAREN, this.wholeRegexp);
    this.groupDepth--;
    this.flags = re2.flags;
    if (re2.lb !== 0) {
      if (Parser2.hasCapture(re1)) throw new RE2JSSyntaxException(Parser2.ERR_INVALID_CAPTURE_IN_LOOKBEHIND, this.wholeRegexp);
      if (re2.lb > 0) re2.op = Regexp.Op.PLB;
      else re2.op = Regexp.Op.NLB;
      re2.subs = [re1];
      this.forget(re2);
      this.repush(re2);
      return;
    }
    if (re2.cap === 0) this.repush(re1);
    else {
      re2.op = Regexp.Op.CAPTURE;
      re2.subs = [re1];
      this.forget(re2);
      this.repush(re2);
    }
  }
  parsePerlClassEscape(t, cc) {
    const beforePos = t.pos();
    if ((this.flags & RE2Flags.PERL_X) === 0 || !t.more() || t.pop() !== Codepoint.CODES["\\"] || !t.more()) return false;
    t.pop();
    const p = t.from(beforePos);
    const g = PERL_GROUPS.has(p) ? PERL_GROUPS.get(p) : null;
    if (g === null) return false;
    cc.appendGroup(g, (this.flags & RE2Flags.FOLD_CASE) !== 0);
    return true;
  }
  posixClassEnd(pos) {
    const str = this.wholeRegexp;
    if (this.posixFrom < 0 || this.posixEnd >= 0 && pos > this.posixEnd) this.posixEnd = str.indexOf(":]", pos);
    else if (pos < this.posixFrom) {
      const i = str.substring(pos, this.posixFrom + 1).indexOf(":]");
      if (i >= 0) this.posixEnd = pos + i;
    } else return this.posixEnd;
    this.posixFrom = pos;
    return this.posixEnd;
  }
  parseNamedClass(t, cc) {
    const start = t.pos();
    const end = this.posixClassEnd(start + 2);
    if (end < 0) return false;
    const name = this.wholeRegexp.substring(start, end + 2);
    t.skipString(name);
    const g = POSIX_GROUPS.has(name) ? POSIX_GROUPS.get(name) : null;
    if (g === null) throw new RE2JSSyntaxException(Parser2.ERR_INVALID_CHAR_RANGE, name);
    cc.appendGroup(g, (this.flags & RE2Flags.FOLD_CASE) !== 0);
    return true;
  }
  parseUnicodeClass(t, cc) {
    const startPos = t.pos();
    if ((this.flags & RE2Flags.UNICODE_GROUPS) === 0 || !t.lookingAt("\\p") && !t.lookingAt("\\P")) return false;
    t.skip(1);
    let sign = 1;
    let c = t.pop();
    if (c === Codepoint.CODES["P"]) sign = -1;
    if (!t.more()) {
      t.rewindTo(startPos);
      throw new RE2JSSyntaxException(Parser2.ERR_INVALID_CHAR_RANGE, t.rest());
    }
    c = t.pop();
    let name;
    if (c !== Codepoint.CODES["{"]) name = Utils.runeToString(c);
    else {
      const rest2 = t.rest();
      const end = rest2.indexOf("}");
      if (end < 0) {
        t.rewindTo(startPos);
        throw new RE2JSSyntaxException(Parser2.ERR_INVALID_CHAR_RANGE, t.rest());
      }
      name = rest2.substring(0, end);
      t.skipString(name);
      t.skip(1);
    }
    if (!(name.length === 0) && name.codePointAt(0) === Codepoint.CODES["^"]) {
      sign = 0 - sign;
      name = name.substring(1);
    }
    const pair = Parser2.unicodeTable(name);
    if (pair === null) throw new RE2JSSyntaxException(Parser2.ERR_INVALID_CHAR_RANGE, t.from(startPos));
    if (pair.sign < 0) sign = 0 - sign;
    const tab = pair.tab;
    const fold = pair.fold;
    if ((this.flags & RE2Flags.FOLD_CASE) === 0 || fold === null) cc.appendTableWithSign(tab, sign);
    else {
      const tmp = new CharClass().appendTable(tab).appendTable(fold).cleanClass().toArray();
      cc.appendClassWithSign(Array.from(tmp), sign);
    }
    return true;
  }
  parseClass(t) {
    const startPos = t.pos();
    t.skip(1);
    const re2 = this.newRegexp(Regexp.Op.CHAR_CLASS);
    re2.flags = this.flags;
    const cc = new CharClass();
    let sign = 1;
    if (t.more() && t.lookingAt("^")) {
      sign = -1;
      t.skip(1);
      if ((this.flags & RE2Flags.CLASS_NL) === 0) cc.appendRange(Codepoint.CODES["\n"], Codepoint.CODES["\n"]);
    }
    let first = true;
    while (!t.more() || t.peek() !== Codepoint.CODES["]"] || first) {
      if (t.more() && t.lookingAt("-") && (this.flags & RE2Flags.PERL_X) === 0 && !first) {
        const s = t.rest();
        if (s === "-" || !s.startsWith("-]")) {
          t.rewindTo(startPos);
          throw new RE2JSSyntaxException(Parser2.ERR_INVALID_CHAR_RANGE, t.rest());
        }
      }
      first = false;
      const beforePos = t.pos();
      if (t.lookingAt("[:")) {
        if (this.parseNamedClass(t, cc)) continue;
        t.rewindTo(beforePos);
      }
      if (this.parseUnicodeClass(t, cc)) continue;
      if (this.parsePerlClassEscape(t, cc)) continue;
      t.rewindTo(beforePos);
      const lo = Parser2.parseClassChar(t, startPos);
      let hi = lo;
      if (t.more() && t.lookingAt("-")) {
        t.skip(1);
        if (t.more() && t.lookingAt("]")) t.skip(-1);
        else {
          hi = Parser2.parseClassChar(t, startPos);
          if (hi < lo) throw new RE2JSSyntaxException(Parser2.ERR_INVALID_CHAR_RANGE, t.from(beforePos));
        }
      }
      if ((this.flags & RE2Flags.FOLD_CASE) === 0) cc.appendRange(lo, hi);
      else cc.appendFoldedRange(lo, hi);
    }
    t.skip(1);
    cc.cleanClass();
    if (sign < 0) cc.negateClass();
    re2.runes = cc.toArray();
    this.push(re2);
  }
};
var ANY_RUNE_NOT_NL = new Int32Array([
  0,
  Codepoint.CODES["\n"] - 1,
  Codepoint.CODES["\n"] + 1,
  Unicode.MAX_RUNE
]);
var ANY_RUNE = new Int32Array([0, Unicode.MAX_RUNE]);
var Frag = class {
  constructor(i = 0, out = new PatchList(), nullable2 = false) {
    this.i = i;
    this.out = out;
    this.nullable = nullable2;
  }
};
var Compiler = class Compiler2 {
  static FIXED_INSTS = 2;
  static compileRegexp(re2) {
    const c = new Compiler2();
    const f = c.compile(re2);
    c.prog.patch(f.out, c.newInst(Inst.MATCH).i);
    c.prog.start = f.i;
    c.prog.markLookbehindInsts();
    return c.prog;
  }
  static compileSet(regexps) {
    const c = new Compiler2();
    if (regexps.length === 0) {
      c.prog.start = c.newInst(Inst.FAIL).i;
      c.prog.markLookbehindInsts();
      return c.prog;
    }
    let starts = [];
    for (let i = 0; i < regexps.length; i++) {
      c.lbOffset = c.prog.numLb;
      const f = c.compile(regexps[i]);
      const m2 = c.newInst(Inst.MATCH);
      c.prog.getInst(m2.i).arg = i;
      c.prog.patch(f.out, m2.i);
      starts.push(f.i);
    }
    let start = starts[0];
    for (let i = 1; i < starts.length; i++) {
      const f = c.newInst(Inst.ALT);
      const inst = c.prog.getInst(f.i);
      inst.out = start;
      inst.arg = starts[i];
      start = f.i;
    }
    c.prog.start = start;
    c.prog.markLookbehindInsts();
    return c.prog;
  }
  constructor() {
    this.prog = new Prog();
    this.maxInst = Parser.MAX_SIZE + Compiler2.FIXED_INSTS;
    this.newInst(Inst.FAIL);
    this.lbOffset = 0;
    this.runeCache = /* @__PURE__ */ new Map();
    this.walker = {
      leaf: (re2) => this.leaf(re2),
      enter: (re2) => this.enter(re2),
      child: (re2, state, result) => this.child(re2, state, result),
      leave: (re2, state) => this.leave(re2, state)
    };
  }
  newInst(op) {
    if (this.prog.numInst() >= this.maxInst) throw new RE2JSCompileException(`${Parser.ERR_LARGE}: the program needs more than ${this.maxInst - Compiler2.FIXED_INSTS} instructions`);
    this.prog.addInst(op);
    return new Frag(this.prog.numInst() - 1, new PatchList(), true);
  }
  nop() {
    const f = this.newInst(Inst.NOP);
    f.out = new PatchList(f.i << 1, f.i << 1);
    return f;
  }
  fail() {
    return new Frag();
  }
  cap(arg) {
    const f = this.newInst(Inst.CAPTURE);
    f.out = new PatchList(f.i << 1, f.i << 1);
    this.prog.getInst(f.i).arg = arg;
    if (this.prog.numCap < arg + 1) this.prog.numCap = arg + 1;
    return f;
  }
  cat(f1, f2) {
    if (f1.i === 0 || f2.i === 0) {
      this.prog.patch(f1.out, 0);
      this.prog.patch(f2.out, 0);
      return this.fail();
    }
    this.prog.patch(f1.out, f2.i);
    return new Frag(f1.i, f2.out, f1.nullable && f2.nullable);
  }
  alt(f1, f2) {
    if (f1.i === 0) return f2;
    if (f2.i === 0) return f1;
    const f = this.newInst(Inst.ALT);
    const i = this.prog.getInst(f.i);
    i.out = f1.i;
    i.arg = f2.i;
    f.out = this.prog.append(f1.out, f2.out);
    f.nullable = f1.nullable || f2.nullable;
    return f;
  }
  loop(f1, nongreedy) {
    const f = this.newInst(Inst.ALT);
    const i = this.prog.getInst(f.i);
    if (nongreedy) {
      i.arg = f1.i;
      f.out = new PatchList(f.i << 1, f.i << 1);
    } else {
      i.out = f1.i;
      f.out = new PatchList(f.i << 1 | 1, f.i << 1 | 1);
    }
    this.prog.patch(f1.out, f.i);
    return f;
  }
  quest(f1, nongreedy) {
    if (f1.i === 0) return this.nop();
    const f = this.newInst(Inst.ALT);
    const i = this.prog.getInst(f.i);
    if (nongreedy) {
      i.arg = f1.i;
      f.out = new PatchList(f.i << 1, f.i << 1);
    } else {
      i.out = f1.i;
      f.out = new PatchList(f.i << 1 | 1, f.i << 1 | 1);
    }
    f.out = this.prog.append(f.out, f1.out);
    return f;
  }
  star(f1, nongreedy) {
    if (f1.i === 0) return this.nop();
    if (f1.nullable) return this.quest(this.plus(f1, nongreedy), nongreedy);
    return this.loop(f1, nongreedy);
  }
  plus(f1, nongreedy) {
    if (f1.i === 0) return this.fail();
    return new Frag(f1.i, this.loop(f1, nongreedy).out, f1.nullable);
  }
  empty(op) {
    const f = this.newInst(Inst.EMPTY_WIDTH);
    this.prog.getInst(f.i).arg = op;
    f.out = new PatchList(f.i << 1, f.i << 1);
    return f;
  }
  rune(runes, flags) {
    const f = this.newInst(Inst.RUNE);
    f.nullable = false;
    const i = this.prog.getInst(f.i);
    i.runes = runes;
    flags &= RE2Flags.FOLD_CASE;
    if (runes.length !== 1 || Unicode.simpleFold(runes[0]) === runes[0]) flags &= ~RE2Flags.FOLD_CASE;
    i.arg = flags;
    f.out = new PatchList(f.i << 1, f.i << 1);
    if ((flags & RE2Flags.FOLD_CASE) === 0 && runes.length === 1 || runes.length === 2 && runes[0] === runes[1]) i.op = Inst.RUNE1;
    else if (runes.length === 2 && runes[0] === 0 && runes[1] === Unicode.MAX_RUNE) i.op = Inst.RUNE_ANY;
    else if (runes.length === 4 && runes[0] === 0 && runes[1] === Codepoint.CODES["\n"] - 1 && runes[2] === Codepoint.CODES["\n"] + 1 && runes[3] === Unicode.MAX_RUNE) i.op = Inst.RUNE_ANY_NOT_NL;
    return f;
  }
  lookBehind(a, parsedLb) {
    const lb = Math.sign(parsedLb) * (Math.abs(parsedLb) + this.lbOffset);
    const id = this.newInst(Inst.LB_WRITE);
    this.prog.getInst(id.i).arg = lb;
    const any = this.rune(ANY_RUNE, 0);
    const dotStar = this.star(any, true);
    const lbAutomaton = this.cat(dotStar, a);
    this.prog.patch(lbAutomaton.out, id.i);
    const checkId = this.newInst(Inst.LB_CHECK);
    this.prog.getInst(checkId.i).arg = lb;
    this.prog.lbStarts.push(lbAutomaton.i);
    if (Math.abs(lb) > this.prog.numLb) this.prog.numLb = Math.abs(lb);
    checkId.out = new PatchList(checkId.i << 1, checkId.i << 1);
    return checkId;
  }
  compile(re2) {
    return RegexpWalker.walk(re2, this.walker);
  }
  leaf(re2) {
    switch (re2.op) {
      case Regexp.Op.NO_MATCH:
        return this.fail();
      case Regexp.Op.EMPTY_MATCH:
        return this.nop();
      case Regexp.Op.LITERAL: {
        if (re2.runes.length === 0) return this.nop();
        let f = null;
        for (let r of re2.runes) {
          let singleRune = this.runeCache.get(r);
          if (singleRune === void 0) {
            singleRune = new Int32Array([r]);
            this.runeCache.set(r, singleRune);
          }
          const f1 = this.rune(singleRune, re2.flags);
          f = f === null ? f1 : this.cat(f, f1);
        }
        return f;
      }
      case Regexp.Op.CHAR_CLASS:
        return this.rune(re2.runes, re2.flags);
      case Regexp.Op.ANY_CHAR_NOT_NL:
        return this.rune(ANY_RUNE_NOT_NL, 0);
      case Regexp.Op.ANY_CHAR:
        return this.rune(ANY_RUNE, 0);
      case Regexp.Op.BEGIN_LINE:
        return this.empty(Utils.EMPTY_BEGIN_LINE);
      case Regexp.Op.END_LINE:
        return this.empty(Utils.EMPTY_END_LINE);
      case Regexp.Op.BEGIN_TEXT:
        return this.empty(Utils.EMPTY_BEGIN_TEXT);
      case Regexp.Op.END_TEXT:
        return this.empty(Utils.EMPTY_END_TEXT);
      case Regexp.Op.WORD_BOUNDARY:
        return this.empty(Utils.EMPTY_WORD_BOUNDARY);
      case Regexp.Op.NO_WORD_BOUNDARY:
        return this.empty(Utils.EMPTY_NO_WORD_BOUNDARY);
      case Regexp.Op.CONCAT:
      case Regexp.Op.ALTERNATE:
        return this.nop();
      default:
        throw new RE2JSCompileException("regexp: unhandled case in compile");
    }
  }
  enter(re2) {
    switch (re2.op) {
      case Regexp.Op.PLB:
      case Regexp.Op.NLB:
      case Regexp.Op.STAR:
      case Regexp.Op.PLUS:
      case Regexp.Op.QUEST:
        return {
          result: void 0,
          sub: null
        };
      case Regexp.Op.CAPTURE:
        return {
          result: void 0,
          bra: this.cap(re2.cap << 1),
          sub: null
        };
      case Regexp.Op.CONCAT:
      case Regexp.Op.ALTERNATE:
        return {
          result: void 0,
          f: null
        };
      default:
        throw new RE2JSCompileException("regexp: unhandled case in compile");
    }
  }
  child(re2, state, f1) {
    if (re2.op === Regexp.Op.CONCAT) state.f = state.f === null ? f1 : this.cat(state.f, f1);
    else if (re2.op === Regexp.Op.ALTERNATE) state.f = state.f === null ? f1 : this.alt(state.f, f1);
    else state.sub = f1;
  }
  leave(re2, state) {
    switch (re2.op) {
      case Regexp.Op.PLB:
      case Regexp.Op.NLB:
        return this.lookBehind(state.sub, re2.lb);
      case Regexp.Op.CAPTURE: {
        const ket = this.cap(re2.cap << 1 | 1);
        return this.cat(this.cat(state.bra, state.sub), ket);
      }
      case Regexp.Op.STAR:
        return this.star(state.sub, (re2.flags & RE2Flags.NON_GREEDY) !== 0);
      case Regexp.Op.PLUS:
        return this.plus(state.sub, (re2.flags & RE2Flags.NON_GREEDY) !== 0);
      case Regexp.Op.QUEST:
        return this.quest(state.sub, (re2.flags & RE2Flags.NON_GREEDY) !== 0);
      case Regexp.Op.CONCAT:
      case Regexp.Op.ALTERNATE:
        return state.f;
      default:
        throw new RE2JSCompileException("regexp: unhandled case in compile");
    }
  }
};
var Simplify = class Simplify2 {
  static simplify(re2) {
    if (re2 === null) return null;
    return RegexpWalker.walk(re2, Simplify2.WALKER);
  }
  static WALKER = {
    leaf: (re2) => Simplify2.leaf(re2),
    enter: (re2) => Simplify2.enter(re2),
    child: (re2, state, result, i) => Simplify2.child(re2, state, result, i),
    leave: (re2, state) => Simplify2.leave(re2, state)
  };
  static leaf(re2) {
    if (re2.op === Regexp.Op.CHAR_CLASS) {
      if (re2.runes === null) return re2;
      if (re2.runes.length === 0) return new Regexp(Regexp.Op.NO_MATCH);
      if (re2.runes.length === 2 && re2.runes[0] === 0 && re2.runes[1] === Unicode.MAX_RUNE) return new Regexp(Regexp.Op.ANY_CHAR);
      if (re2.runes.length === 4 && re2.runes[0] === 0 && re2.runes[1] === Codepoint.CODES["\n"] - 1 && re2.runes[2] === Codepoint.CODES["\n"] + 1 && re2.runes[3] === Unicode.MAX_RUNE) return new Regexp(Regexp.Op.ANY_CHAR_NOT_NL);
    }
    return re2;
  }
  static enter(re2) {
    switch (re2.op) {
      case Regexp.Op.PLB:
      case Regexp.Op.NLB:
      case Regexp.Op.CAPTURE:
      case Regexp.Op.STAR:
      case Regexp.Op.PLUS:
      case Regexp.Op.QUEST:
        return {
          result: void 0,
          subs: null,
          sub: null
        };
      case Regexp.Op.CONCAT:
      case Regexp.Op.ALTERNATE:
        return {
          result: void 0,
          subs: [],
          changed: false
        };
      case Regexp.Op.REPEAT:
        if (re2.min === 0 && re2.max === 0) return { result: new Regexp(Regexp.Op.EMPTY_MATCH) };
        return {
          result: void 0,
          subs: null,
          sub: null
        };
      default:
        return { result: re2 };
    }
  }
  static child(re2, state, nsub, i) {
    if (state.subs === null) {
      state.sub = nsub;
      return;
    }
    if (nsub !== re2.subs[i]) state.changed = true;
    if (re2.op === Regexp.Op.CONCAT) {
      if (nsub.op === Regexp.Op.NO_MATCH) {
        state.result = new Regexp(Regexp.Op.NO_MATCH);
        return;
      }
      if (nsub.op === Regexp.Op.EMPTY_MATCH) {
        state.changed = true;
        return;
      }
      if (nsub.op === Regexp.Op.CONCAT) {
        state.changed = true;
        for (let j2 = 0; j2 < nsub.subs.length; j2++) state.subs.push(nsub.subs[j2]);
        return;
      }
    } else {
      if (nsub.op === Regexp.Op.NO_MATCH) {
        state.changed = true;
        return;
      }
      if (nsub.op === Regexp.Op.ALTERNATE) {
        state.changed = true;
        for (let j2 = 0; j2 < nsub.subs.length; j2++) state.subs.push(nsub.subs[j2]);
        return;
      }
    }
    state.subs.push(nsub);
  }
  static leave(re2, state) {
    switch (re2.op) {
      case Regexp.Op.PLB:
      case Regexp.Op.NLB:
      case Regexp.Op.CAPTURE: {
        const sub = state.sub;
        if (sub !== re2.subs[0]) {
          const nre = Regexp.fromRegexp(re2);
          nre.runes = Utils.EMPTY_RUNES;
          nre.subs = [sub];
          return nre;
        }
        return re2;
      }
      case Regexp.Op.CONCAT:
      case Regexp.Op.ALTERNATE:
        if (state.changed) {
          const newSubs = state.subs;
          if (newSubs.length === 0) return new Regexp(re2.op === Regexp.Op.CONCAT ? Regexp.Op.EMPTY_MATCH : Regexp.Op.NO_MATCH);
          if (newSubs.length === 1) return newSubs[0];
          const nre = Regexp.fromRegexp(re2);
          nre.runes = Utils.EMPTY_RUNES;
          nre.subs = newSubs;
          return nre;
        }
        return re2;
      case Regexp.Op.STAR:
      case Regexp.Op.PLUS:
      case Regexp.Op.QUEST:
        return Simplify2.simplify1(re2.op, re2.flags, state.sub, re2);
      case Regexp.Op.REPEAT:
        return Simplify2.simplifyRepeat(re2, state.sub);
      default:
        return re2;
    }
  }
  static simplifyRepeat(re2, sub) {
    if (re2.max === -1) {
      if (re2.min === 0) return Simplify2.simplify1(Regexp.Op.STAR, re2.flags, sub, null);
      if (re2.min === 1) return Simplify2.simplify1(Regexp.Op.PLUS, re2.flags, sub, null);
      const subs = [];
      for (let i = 0; i < re2.min - 1; i++) subs.push(sub);
      subs.push(Simplify2.simplify1(Regexp.Op.PLUS, re2.flags, sub, null));
      return Simplify2.concat(subs);
    }
    if (re2.min === 1 && re2.max === 1) return sub;
    let prefixSubs = null;
    if (re2.min > 0) {
      prefixSubs = [];
      for (let i = 0; i < re2.min; i++) prefixSubs.push(sub);
    }
    if (re2.max > re2.min) {
      let suffix = Simplify2.simplify1(Regexp.Op.QUEST, re2.flags, sub, null);
      for (let i = re2.min + 1; i < re2.max; i++) suffix = Simplify2.simplify1(Regexp.Op.QUEST, re2.flags, Simplify2.concat([sub, suffix]), null);
      if (prefixSubs === null) return suffix;
      prefixSubs.push(suffix);
    }
    if (prefixSubs !== null) return Simplify2.concat(prefixSubs);
    return new Regexp(Regexp.Op.NO_MATCH);
  }
  static concat(subs) {
    const newSubs = [];
    for (let i = 0; i < subs.length; i++) {
      const sub = subs[i];
      if (sub.op === Regexp.Op.NO_MATCH) return new Regexp(Regexp.Op.NO_MATCH);
      if (sub.op === Regexp.Op.EMPTY_MATCH) continue;
      if (sub.op === Regexp.Op.CONCAT) {
        for (let j2 = 0; j2 < sub.subs.length; j2++) newSubs.push(sub.subs[j2]);
        continue;
      }
      newSubs.push(sub);
    }
    if (newSubs.length === 0) return new Regexp(Regexp.Op.EMPTY_MATCH);
    if (newSubs.length === 1) return newSubs[0];
    const nre = new Regexp(Regexp.Op.CONCAT);
    nre.subs = newSubs;
    return nre;
  }
  static simplify1(op, flags, sub, re2) {
    if (sub.op === Regexp.Op.EMPTY_MATCH) return sub;
    if (sub.op === Regexp.Op.NO_MATCH) {
      if (op === Regexp.Op.PLUS) return sub;
      return new Regexp(Regexp.Op.EMPTY_MATCH);
    }
    if (op === sub.op && (flags & RE2Flags.NON_GREEDY) === (sub.flags & RE2Flags.NON_GREEDY)) return sub;
    if (re2 !== null && re2.op === op && (re2.flags & RE2Flags.NON_GREEDY) === (flags & RE2Flags.NON_GREEDY) && sub === re2.subs[0]) return re2;
    const nre = new Regexp(op);
    nre.flags = flags;
    nre.subs = [sub];
    return nre;
  }
};
var RE2 = class RE22 {
  static initTest(expr) {
    const re2 = RE22.compile(expr);
    const res = new RE22(re2.expr, re2.prog, re2.numSubexp, re2.longest);
    res.cond = re2.cond;
    res.prefix = re2.prefix;
    res.prefixUTF8 = re2.prefixUTF8;
    res.prefixComplete = re2.prefixComplete;
    res.prefixRune = re2.prefixRune;
    res.prefilter = re2.prefilter;
    res.namedGroups = re2.namedGroups;
    return res;
  }
  /**
  * Parses a regular expression and returns, if successful, an {@code RE2} instance that can be
  * used to match against text.
  *
  * When matching against text, the regexp returns a match that begins as early as possible in the
  * input (leftmost), and among those it chooses the one that a backtracking search would have
  * found first. This so-called leftmost-first matching is the same semantics that Perl, Python,
  * and other implementations use, although this package implements it without the expense of
  * backtracking. For POSIX leftmost-longest matching, see {@link #compilePOSIX}.
  */
  static compile(expr) {
    return RE22.compileImpl(expr, RE2Flags.PERL, false);
  }
  /**
  * {@code compilePOSIX} is like {@link #compile} but restricts the regular expression to POSIX ERE
  * (egrep) syntax and changes the match semantics to leftmost-longest.
  *
  * That is, when matching against text, the regexp returns a match that begins as early as
  * possible in the input (leftmost), and among those it chooses a match that is as long as
  * possible. This so-called leftmost-longest matching is the same semantics that early regular
  * expression implementations used and that POSIX specifies.
  *
  * However, there can be multiple leftmost-longest matches, with different submatch choices, and
  * here this package diverges from POSIX. Among the possible leftmost-longest matches, this
  * package chooses the one that a backtracking search would have found first, while POSIX
  * specifies that the match be chosen to maximize the length of the first subexpression, then the
  * second, and so on from left to right. The POSIX rule is computationally prohibitive and not
  * even well-defined. See http://swtch.com/~rsc/regexp/regexp2.html#posix
  */
  static compilePOSIX(expr) {
    return RE22.compileImpl(expr, RE2Flags.POSIX, true);
  }
  static compileImpl(expr, mode, longest) {
    let re2 = Parser.parse(expr, mode);
    const maxCap = re2.maxCap();
    const namedGroups = re2.namedGroups;
    const prefilter = PrefilterTree.build(re2);
    re2 = Simplify.simplify(re2);
    const prog = Compiler.compileRegexp(re2);
    const re22 = new RE22(expr, prog, maxCap, longest);
    re22.prefilter = prefilter.type === Prefilter.Type.NONE ? null : prefilter;
    const [prefixCompl, prefixStr] = prog.prefix();
    re22.prefixComplete = prefixCompl;
    re22.prefix = prefixStr;
    re22.prefixUTF8 = Utils.stringToUtf8ByteArray(re22.prefix);
    if (re22.prefix.length > 0) re22.prefixRune = re22.prefix.codePointAt(0);
    re22.namedGroups = namedGroups;
    return re22;
  }
  /**
  * Returns true iff textual regular expression {@code pattern} matches string {@code s}.
  *
  * More complicated queries need to use {@link #compile} and the full {@code RE2} interface.
  */
  static match(pattern, s) {
    return RE22.compile(pattern).match(s);
  }
  constructor(expr, prog, numSubexp = 0, longest = 0) {
    this.expr = expr;
    this.prog = prog;
    this.numSubexp = numSubexp;
    this.longest = longest;
    this.cond = prog.startCond();
    this.prefix = null;
    this.prefixUTF8 = null;
    this.prefixComplete = false;
    this.prefixRune = 0;
    this.namedGroups = /* @__PURE__ */ Object.create(null);
    this.machinePool = [];
    this.lazyDFA = null;
    this.onepass = OnePass.compile(this.prog);
    this.prefilter = null;
  }
  get dfa() {
    if (this.lazyDFA === null) this.lazyDFA = new DFA(this.prog);
    return this.lazyDFA;
  }
  matchPrefixComplete(input, pos, anchor2, ncap) {
    if ((anchor2 === RE2Flags.ANCHOR_START || anchor2 === RE2Flags.ANCHOR_BOTH) && pos !== 0) return null;
    let matchStart = -1;
    let matchEnd = -1;
    const pLen = input.prefixLength(this);
    if (anchor2 === RE2Flags.UNANCHORED) {
      const idx = input.index(this, pos);
      if (idx < 0) return null;
      matchStart = pos + idx;
      matchEnd = matchStart + pLen;
    } else if (anchor2 === RE2Flags.ANCHOR_BOTH) {
      if (input.endPos() !== pLen) return null;
      if (input.index(this, 0) !== 0) return null;
      matchStart = 0;
      matchEnd = pLen;
    } else if (anchor2 === RE2Flags.ANCHOR_START) {
      if (input.index(this, 0) !== 0) return null;
      matchStart = 0;
      matchEnd = pLen;
    } else if (anchor2 === RE2Flags.ANCHOR_POS) {
      if (input.index(this, pos) !== 0) return null;
      matchStart = pos;
      matchEnd = pos + pLen;
    }
    if (matchStart < 0) return null;
    if (ncap > 0) {
      const matchcap = new Int32Array(ncap).fill(-1);
      matchcap[0] = matchStart;
      matchcap[1] = matchEnd;
      return Array.from(matchcap);
    }
    return [];
  }
  createLookbehindState() {
    return this.prog.numLb > 0 ? new LookbehindState(this.prog) : null;
  }
  createPrefilterState() {
    return this.prefilter !== null ? new PrefilterState(this.prefilter.slots) : null;
  }
  executeEngine(input, pos, anchor2, ncap, lbState = null, pfState = null) {
    const beginsText = anchor2 === RE2Flags.UNANCHORED && (this.cond & Utils.EMPTY_BEGIN_TEXT) !== 0;
    if (beginsText && pos !== 0) return null;
    if (this.prefixComplete && (ncap === 0 || this.numSubexp === 0)) return this.matchPrefixComplete(input, pos, anchor2, ncap);
    if (this.prefilter !== null && anchor2 === RE2Flags.UNANCHORED && (pos === 0 || pfState !== null)) {
      if (!this.prefilter.eval(input, pos, pfState)) return null;
    }
    if (beginsText) anchor2 = RE2Flags.ANCHOR_START;
    if (this.onepass !== null) return OnePass.execute(this, input, pos, anchor2, ncap);
    if (ncap > 0) {
      if (this.prog.numLb === 0 && input.endPos() <= Backtracker.maxBitStateLen(this.prog)) return Backtracker.execute(this, input, pos, anchor2, ncap);
      return this.doExecuteNFA(input, pos, anchor2, ncap, lbState);
    }
    if (this.prog.numLb === 0) {
      const dfaResult = this.dfa.match(input, pos, anchor2);
      if (dfaResult !== null) return dfaResult ? [] : null;
      if (input.endPos() <= Backtracker.maxBitStateLen(this.prog)) return Backtracker.execute(this, input, pos, anchor2, ncap);
    }
    return this.doExecuteNFA(input, pos, anchor2, ncap, lbState);
  }
  /**
  * Returns the number of parenthesized subexpressions in this regular expression.
  */
  numberOfCapturingGroups() {
    return this.numSubexp;
  }
  /**
  * Returns the number of instructions in this compiled regular expression program.
  */
  numberOfInstructions() {
    return this.prog.numInst();
  }
  get() {
    return this.machinePool.length > 0 ? this.machinePool.pop() : null;
  }
  reset() {
    this.machinePool.length = 0;
    this.lazyDFA = null;
  }
  put(m2) {
    this.machinePool.push(m2);
  }
  toString() {
    return this.expr;
  }
  doExecuteNFA(input, pos, anchor2, ncap, lbState = null) {
    let m2 = this.get();
    if (!m2) m2 = Machine.fromRE2(this);
    m2.init(ncap);
    const cap = m2.match(input, pos, anchor2, lbState) ? m2.submatches() : null;
    this.put(m2);
    return cap;
  }
  match(s) {
    return this.executeEngine(MachineInput.fromUTF16(s), 0, RE2Flags.UNANCHORED, 0) !== null;
  }
  /**
  * Matches the regular expression against input starting at position start and ending at position
  * end, with the given anchoring. Records the submatch boundaries in group, which is [start, end)
  * pairs of byte offsets. The number of boundaries needed is inferred from the size of the group
  * array. It is most efficient not to ask for submatch boundaries.
  *
  * @param input the input byte array
  * @param start the beginning position in the input
  * @param end the end position in the input
  * @param anchor the anchoring flag (UNANCHORED, ANCHOR_START, ANCHOR_BOTH)
  * @param group the array to fill with submatch positions
  * @param ngroup the number of array pairs to fill in
  * @param lbState optional state carried between successive matches over the same input (see
  *   createLookbehindState); omit it to evaluate lookbehinds from the beginning of the input
  * @returns true if a match was found
  */
  matchWithGroup(input, start, end, anchor2, ngroup, lbState = null) {
    if (!(input instanceof MatcherInputBase)) {
      if (Utils.isByteArray(input)) input = MatcherInput.utf8(input);
      else input = MatcherInput.utf16(input);
    }
    return this.matchMachineInput(input, start, end, anchor2, ngroup, lbState);
  }
  submatches(input, start, end, contextEnd, anchor2, ngroup, lbState = null) {
    const machineInput = input.isUTF16Encoding() ? MachineInput.fromUTF16(input.asCharSequence(), 0, end, contextEnd) : MachineInput.fromUTF8(input.asBytes(), 0, end, contextEnd);
    const at2 = anchor2 === RE2Flags.ANCHOR_BOTH ? anchor2 : RE2Flags.ANCHOR_POS;
    return this.executeEngine(machineInput, start, at2, 2 * ngroup, lbState);
  }
  matchMachineInput(input, start, end, anchor2, ngroup, lbState = null, pfState = null) {
    if (start > end) return [false, null];
    const machineInput = input.isUTF16Encoding() ? MachineInput.fromUTF16(input.asCharSequence(), 0, end) : MachineInput.fromUTF8(input.asBytes(), 0, end);
    const groupMatch = this.executeEngine(machineInput, start, anchor2, 2 * ngroup, lbState, pfState);
    if (groupMatch === null) return [false, null];
    return [true, groupMatch];
  }
  /**
  * Returns true iff this regexp matches the UTF-8 byte array {@code b}.
  */
  matchUTF8(b2) {
    return this.executeEngine(MachineInput.fromUTF8(b2), 0, RE2Flags.UNANCHORED, 0) !== null;
  }
  /**
  * Returns a copy of {@code src} in which all matches for this regexp have been replaced by
  * {@code repl}. No support is provided for expressions (e.g. {@code \1} or {@code $1}) in the
  * replacement string.
  */
  replaceAll(src, repl) {
    return this.replaceAllFunc(src, () => repl, 2 * src.length + 1);
  }
  /**
  * Returns a copy of {@code src} in which only the first match for this regexp has been replaced
  * by {@code repl}. No support is provided for expressions (e.g. {@code \1} or {@code $1}) in the
  * replacement string.
  */
  replaceFirst(src, repl) {
    return this.replaceAllFunc(src, () => repl, 1);
  }
  /**
  * Returns a copy of {@code src} in which at most {@code maxReplaces} matches for this regexp have
  * been replaced by the return value of of function {@code repl} (whose first argument is the
  * matched string). No support is provided for expressions (e.g. {@code \1} or {@code $1}) in the
  * replacement string.
  */
  replaceAllFunc(src, replFunc, maxReplaces) {
    let lastMatchEnd = 0;
    let searchPos = 0;
    let out = "";
    const input = MachineInput.fromUTF16(src);
    const lbState = this.createLookbehindState();
    const pfState = this.createPrefilterState();
    let numReplaces = 0;
    while (searchPos <= src.length) {
      const a = this.executeEngine(input, searchPos, RE2Flags.UNANCHORED, 2, lbState, pfState);
      if (a === null || a.length === 0) break;
      out += src.substring(lastMatchEnd, a[0]);
      if (a[1] > lastMatchEnd || a[0] === 0) {
        out += replFunc(src.substring(a[0], a[1]));
        numReplaces++;
      }
      lastMatchEnd = a[1];
      const width = input.step(searchPos) & 7;
      if (searchPos + width > a[1]) searchPos += width;
      else if (searchPos + 1 > a[1]) searchPos++;
      else searchPos = a[1];
      if (numReplaces >= maxReplaces) break;
    }
    out += src.substring(lastMatchEnd);
    return out;
  }
  pad(a) {
    if (a === null) return null;
    let n3 = (1 + this.numSubexp) * 2;
    if (a.length < n3) {
      let a2 = new Array(n3).fill(-1);
      for (let i = 0; i < a.length; i++) a2[i] = a[i];
      a = a2;
    }
    return a;
  }
  allMatches(input, n3, deliverFun = (v) => v) {
    let result = [];
    const end = input.endPos();
    if (n3 < 0) n3 = end + 1;
    let pos = 0;
    let i = 0;
    let prevMatchEnd = -1;
    const lbState = this.createLookbehindState();
    const pfState = this.createPrefilterState();
    while (i < n3 && pos <= end) {
      const matches = this.executeEngine(input, pos, RE2Flags.UNANCHORED, this.prog.numCap, lbState, pfState);
      if (matches === null || matches.length === 0) break;
      let accept = true;
      if (matches[1] === pos) {
        if (matches[0] === prevMatchEnd) accept = false;
        const r = input.step(pos);
        if (r < 0) pos = end + 1;
        else pos += r & 7;
      } else pos = matches[1];
      prevMatchEnd = matches[1];
      if (accept) {
        result.push(deliverFun(this.pad(matches)));
        i++;
      }
    }
    return result;
  }
  /**
  * Returns an array holding the text of the leftmost match in {@code b} of this regular
  * expression.
  *
  * A return value of null indicates no match.
  */
  findUTF8(b2) {
    const a = this.executeEngine(MachineInput.fromUTF8(b2), 0, RE2Flags.UNANCHORED, 2);
    if (a === null) return null;
    return b2.slice(a[0], a[1]);
  }
  /**
  * Returns a two-element array of integers defining the location of the leftmost match in
  * {@code b} of this regular expression. The match itself is at {@code b[loc[0]...loc[1]]}.
  *
  * A return value of null indicates no match.
  */
  findUTF8Index(b2) {
    const a = this.executeEngine(MachineInput.fromUTF8(b2), 0, RE2Flags.UNANCHORED, 2);
    if (a === null) return null;
    return a.slice(0, 2);
  }
  /**
  * Returns a string holding the text of the leftmost match in {@code s} of this regular
  * expression.
  *
  * If there is no match, the return value is an empty string, but it will also be empty if the
  * regular expression successfully matches an empty string. Use {@link #findIndex} or
  * {@link #findSubmatch} if it is necessary to distinguish these cases.
  */
  find(s) {
    const a = this.executeEngine(MachineInput.fromUTF16(s), 0, RE2Flags.UNANCHORED, 2);
    if (a === null) return "";
    return s.substring(a[0], a[1]);
  }
  /**
  * Returns a two-element array of integers defining the location of the leftmost match in
  * {@code s} of this regular expression. The match itself is at
  * {@code s.substring(loc[0], loc[1])}.
  *
  * A return value of null indicates no match.
  */
  findIndex(s) {
    return this.executeEngine(MachineInput.fromUTF16(s), 0, RE2Flags.UNANCHORED, 2);
  }
  /**
  * Returns an array of arrays the text of the leftmost match of the regular expression in
  * {@code b} and the matches, if any, of its subexpressions, as defined by the <a
  * href='#submatch'>Submatch</a> description above.
  *
  * A return value of null indicates no match.
  */
  findUTF8Submatch(b2) {
    const a = this.executeEngine(MachineInput.fromUTF8(b2), 0, RE2Flags.UNANCHORED, this.prog.numCap);
    if (a === null) return null;
    const ret = new Array(1 + this.numSubexp).fill(null);
    for (let i = 0; i < ret.length; i++) if (2 * i < a.length && a[2 * i] >= 0) ret[i] = b2.slice(a[2 * i], a[2 * i + 1]);
    return ret;
  }
  /**
  * Returns an array holding the index pairs identifying the leftmost match of this regular
  * expression in {@code b} and the matches, if any, of its subexpressions, as defined by the the
  * <a href='#submatch'>Submatch</a> and <a href='#index'>Index</a> descriptions above.
  *
  * A return value of null indicates no match.
  */
  findUTF8SubmatchIndex(b2) {
    return this.pad(this.executeEngine(MachineInput.fromUTF8(b2), 0, RE2Flags.UNANCHORED, this.prog.numCap));
  }
  /**
  * Returns an array of strings holding the text of the leftmost match of the regular expression in
  * {@code s} and the matches, if any, of its subexpressions, as defined by the <a
  * href='#submatch'>Submatch</a> description above.
  *
  * A return value of null indicates no match.
  */
  findSubmatch(s) {
    const a = this.executeEngine(MachineInput.fromUTF16(s), 0, RE2Flags.UNANCHORED, this.prog.numCap);
    if (a === null) return null;
    const ret = new Array(1 + this.numSubexp).fill(null);
    for (let i = 0; i < ret.length; i++) if (2 * i < a.length && a[2 * i] >= 0) ret[i] = s.substring(a[2 * i], a[2 * i + 1]);
    return ret;
  }
  /**
  * Returns an array holding the index pairs identifying the leftmost match of this regular
  * expression in {@code s} and the matches, if any, of its subexpressions, as defined by the <a
  * href='#submatch'>Submatch</a> description above.
  *
  * A return value of null indicates no match.
  */
  findSubmatchIndex(s) {
    return this.pad(this.executeEngine(MachineInput.fromUTF16(s), 0, RE2Flags.UNANCHORED, this.prog.numCap));
  }
  /**
  * {@code findAllUTF8()} is the <a href='#all'>All</a> version of {@link #findUTF8}; it returns a
  * list of up to {@code n} successive matches of the expression, as defined by the <a
  * href='#all'>All</a> description above.
  *
  * A return value of null indicates no match.
  *
  * TODO(adonovan): think about defining a byte slice view class, like a read-only Go slice backed
  * by |b|.
  */
  findAllUTF8(b2, n3) {
    const result = this.allMatches(MachineInput.fromUTF8(b2), n3, (match) => b2.slice(match[0], match[1]));
    if (result.length === 0) return null;
    return result;
  }
  /**
  * {@code findAllUTF8Index} is the <a href='#all'>All</a> version of {@link #findUTF8Index}; it
  * returns a list of up to {@code n} successive matches of the expression, as defined by the <a
  * href='#all'>All</a> description above.
  *
  * A return value of null indicates no match.
  */
  findAllUTF8Index(b2, n3) {
    const result = this.allMatches(MachineInput.fromUTF8(b2), n3, (match) => match.slice(0, 2));
    if (result.length === 0) return null;
    return result;
  }
  /**
  * {@code findAll} is the <a href='#all'>All</a> version of {@link #find}; it returns a list of up
  * to {@code n} successive matches of the expression, as defined by the <a href='#all'>All</a>
  * description above.
  *
  * A return value of null indicates no match.
  */
  findAll(s, n3) {
    const result = this.allMatches(MachineInput.fromUTF16(s), n3, (match) => s.substring(match[0], match[1]));
    if (result.length === 0) return null;
    return result;
  }
  /**
  * {@code findAllIndex} is the <a href='#all'>All</a> version of {@link #findIndex}; it returns a
  * list of up to {@code n} successive matches of the expression, as defined by the <a
  * href='#all'>All</a> description above.
  *
  * A return value of null indicates no match.
  */
  findAllIndex(s, n3) {
    const result = this.allMatches(MachineInput.fromUTF16(s), n3, (match) => match.slice(0, 2));
    if (result.length === 0) return null;
    return result;
  }
  /**
  * {@code findAllUTF8Submatch} is the <a href='#all'>All</a> version of {@link #findUTF8Submatch};
  * it returns a list of up to {@code n} successive matches of the expression, as defined by the <a
  * href='#all'>All</a> description above.
  *
  * A return value of null indicates no match.
  */
  findAllUTF8Submatch(b2, n3) {
    const result = this.allMatches(MachineInput.fromUTF8(b2), n3, (match) => {
      let slice2 = new Array(match.length / 2 | 0).fill(null);
      for (let j2 = 0; j2 < slice2.length; j2++) if (match[2 * j2] >= 0) slice2[j2] = b2.slice(match[2 * j2], match[2 * j2 + 1]);
      return slice2;
    });
    if (result.length === 0) return null;
    return result;
  }
  /**
  * {@code findAllUTF8SubmatchIndex} is the <a href='#all'>All</a> version of
  * {@link #findUTF8SubmatchIndex}; it returns a list of up to {@code n} successive matches of the
  * expression, as defined by the <a href='#all'>All</a> description above.
  *
  * A return value of null indicates no match.
  */
  findAllUTF8SubmatchIndex(b2, n3) {
    const result = this.allMatches(MachineInput.fromUTF8(b2), n3);
    if (result.length === 0) return null;
    return result;
  }
  /**
  * {@code findAllSubmatch} is the <a href='#all'>All</a> version of {@link #findSubmatch}; it
  * returns a list of up to {@code n} successive matches of the expression, as defined by the <a
  * href='#all'>All</a> description above.
  *
  * A return value of null indicates no match.
  */
  findAllSubmatch(s, n3) {
    const result = this.allMatches(MachineInput.fromUTF16(s), n3, (match) => {
      let slice2 = new Array(match.length / 2 | 0).fill(null);
      for (let j2 = 0; j2 < slice2.length; j2++) if (match[2 * j2] >= 0) slice2[j2] = s.substring(match[2 * j2], match[2 * j2 + 1]);
      return slice2;
    });
    if (result.length === 0) return null;
    return result;
  }
  /**
  * {@code findAllSubmatchIndex} is the <a href='#all'>All</a> version of
  * {@link #findSubmatchIndex}; it returns a list of up to {@code n} successive matches of the
  * expression, as defined by the <a href='#all'>All</a> description above.
  *
  * A return value of null indicates no match.
  */
  findAllSubmatchIndex(s, n3) {
    const result = this.allMatches(MachineInput.fromUTF16(s), n3);
    if (result.length === 0) return null;
    return result;
  }
};
var RE2Set = class RE2Set2 {
  /** @type {number} */
  static UNANCHORED = RE2Flags.UNANCHORED;
  /** @type {number} */
  static ANCHOR_START = RE2Flags.ANCHOR_START;
  /** @type {number} */
  static ANCHOR_BOTH = RE2Flags.ANCHOR_BOTH;
  /**
  * Constructs a new RE2Set with the specified anchor mode and flags.
  * @param {number} [anchor=RE2Set.UNANCHORED] - The anchoring mode (e.g., RE2Set.UNANCHORED).
  * @param {number} [flags=0] - The public flags to apply to all patterns in the set.
  * @param {number} [maxMem=8388608] - The maximum memory in bytes to use for the DFA (default 8MB).
  */
  constructor(anchor2 = RE2Set2.UNANCHORED, flags = 0, maxMem = 8388608) {
    if (![
      RE2Set2.UNANCHORED,
      RE2Set2.ANCHOR_START,
      RE2Set2.ANCHOR_BOTH
    ].includes(anchor2)) throw new RE2JSFlagsException("The anchor should be RE2Set.UNANCHORED, RE2Set.ANCHOR_START or RE2Set.ANCHOR_BOTH");
    Utils.checkFlags(flags);
    if (typeof maxMem !== "number" || Number.isNaN(maxMem) || maxMem < 0) throw new TypeError(`maxMem must be a number of bytes, not ${typeof maxMem === "number" ? maxMem : Utils.typeName(maxMem)}`);
    this.anchor = anchor2;
    this.jsFlags = flags;
    this.maxMem = maxMem;
    let re2Flags = RE2Flags.PERL;
    if ((flags & PublicFlags.DISABLE_UNICODE_GROUPS) !== 0) re2Flags &= ~RE2Flags.UNICODE_GROUPS;
    if ((flags & PublicFlags.LOOKBEHINDS) !== 0) re2Flags |= RE2Flags.LOOKBEHIND;
    this.re2Flags = re2Flags;
    this.regexps = [];
    this.numRunes = 0;
    this.prog = null;
    this.dfa = null;
    this.dummyRe2 = null;
  }
  /**
  * Adds a new regular expression pattern to the set.
  * Patterns cannot be added after the set has been compiled.
  * @param {string} pattern - The regular expression pattern to add.
  * @returns {number} The integer index assigned to the added pattern.
  * @throws {RE2JSCompileException} If patterns are added after compilation, or if the character
  * classes of the patterns are too large together. The set stays as it was without the pattern.
  */
  add(pattern) {
    if (this.prog) throw new RE2JSCompileException("Cannot add patterns after compile");
    Utils.checkPattern(pattern);
    pattern = Utils.toText(pattern);
    let fregex = pattern;
    if ((this.jsFlags & PublicFlags.CASE_INSENSITIVE) !== 0) fregex = `(?i)${fregex}`;
    if ((this.jsFlags & PublicFlags.DOTALL) !== 0) fregex = `(?s)${fregex}`;
    if ((this.jsFlags & PublicFlags.MULTILINE) !== 0) fregex = `(?m)${fregex}`;
    const parser = new Parser(fregex, this.re2Flags);
    const re2 = parser.parseInternal();
    if (this.numRunes + parser.numRunes > Parser.MAX_RUNES) throw new RE2JSCompileException(`${Parser.ERR_LARGE}: the character classes of the set need more than ${Parser.MAX_RUNES} runes`);
    this.numRunes += parser.numRunes;
    this.regexps.push(Simplify.simplify(re2));
    return this.regexps.length - 1;
  }
  /**
  * Compiles the added patterns into a single state machine.
  * This is automatically called on the first match if not called explicitly.
  * @returns {void}
  */
  compile() {
    if (this.prog) return;
    this.prog = Compiler.compileSet(this.regexps);
    this.dfa = new DFA(this.prog, this.maxMem);
    this.dummyRe2 = {
      prog: this.prog,
      cond: this.prog.startCond(),
      prefix: "",
      prefixRune: 0,
      longest: false
    };
  }
  /**
  * Matches the input against the compiled set of regular expressions.
  * @param {string|number[]|Uint8Array} input - The input string or UTF-8 byte array to match against.
  * @returns {number[]} An array of indices representing the patterns that successfully matched the input.
  */
  match(input) {
    if (!this.prog) this.compile();
    const machineInput = Utils.isByteArray(input) ? MachineInput.fromUTF8(input) : MachineInput.fromUTF16(input);
    let internalAnchor = RE2Flags.UNANCHORED;
    if (this.anchor === RE2Set2.ANCHOR_START) internalAnchor = RE2Flags.ANCHOR_START;
    else if (this.anchor === RE2Set2.ANCHOR_BOTH) internalAnchor = RE2Flags.ANCHOR_BOTH;
    const dfaResult = this.dfa.matchSet(machineInput, 0, internalAnchor);
    if (dfaResult !== null) return dfaResult;
    const machine = Machine.fromRE2(this.dummyRe2);
    machine.init(0);
    return machine.matchSet(machineInput, 0, internalAnchor);
  }
};
var JS_SPACE_RANGES = [
  [9, 13],
  [32, 32],
  [160, 160],
  [5760, 5760],
  [8192, 8202],
  [8232, 8233],
  [8239, 8239],
  [8287, 8287],
  [12288, 12288],
  [65279, 65279]
];
var complementRanges = (ranges) => {
  const result = [];
  let next = 0;
  for (const [lo, hi] of ranges) {
    if (lo > next) result.push([next, lo - 1]);
    next = hi + 1;
  }
  if (next <= Unicode.MAX_RUNE) result.push([next, Unicode.MAX_RUNE]);
  return result;
};
var hexEscape = (codePoint) => `\\x{${codePoint.toString(16).toUpperCase()}}`;
var classMembers = (ranges) => ranges.map(([lo, hi]) => lo === hi ? hexEscape(lo) : `${hexEscape(lo)}-${hexEscape(hi)}`).join("");
var JS_SPACE = classMembers(JS_SPACE_RANGES);
var JS_NOT_SPACE = classMembers(complementRanges(JS_SPACE_RANGES));
var JS_DOT = "[^\\n\\r\\x{2028}\\x{2029}]";
var ERR_BACKREFERENCE = "unsupported backreference";
var ERR_NAMED_BACKREFERENCE = "unsupported named backreference";
var ERR_CLASS_SET = "unsupported class set syntax of the v flag";
var TranslateRegExpString = class TranslateRegExpString2 {
  static isHexadecimal(ch) {
    return "0" <= ch && ch <= "9" || "A" <= ch && ch <= "F" || "a" <= ch && ch <= "f";
  }
  static unicodeEscapeAt(data, pos) {
    if (data[pos] !== "\\" || data[pos + 1] !== "u" || pos + 5 >= data.length) return -1;
    for (let j2 = pos + 2; j2 < pos + 6; j2++) if (!TranslateRegExpString2.isHexadecimal(data[j2])) return -1;
    return parseInt(data.substring(pos + 2, pos + 6), 16);
  }
  static decimalEscapeAt(data, pos) {
    let end = pos + 1;
    while (end < data.length && data[end] >= "0" && data[end] <= "9") end++;
    return Number(data.substring(pos + 1, end));
  }
  static dotAllInGroup(data, pos, dotAll) {
    let result = dotAll;
    let adding = true;
    for (let j2 = pos; j2 < data.length; j2++) {
      const ch = data[j2];
      if (ch === ":") return result;
      if (ch === "-" && adding) adding = false;
      else if (ch === "s") result = adding;
      else if (ch !== "i" && ch !== "m") break;
    }
    return dotAll;
  }
  static translate(data) {
    let prefixFlags = "";
    let hasFlags = false;
    let dotAll = false;
    let unicodeSets = false;
    if (Object.prototype.toString.call(data) === "[object RegExp]") {
      if (data.ignoreCase) prefixFlags += "i";
      if (data.multiline) prefixFlags += "m";
      if (data.dotAll) prefixFlags += "s";
      hasFlags = true;
      dotAll = data.dotAll === true;
      unicodeSets = data.unicodeSets === true;
      data = data.source;
    }
    if (!Utils.isString(data)) return data;
    data = Utils.toText(data);
    let result = "";
    let changed = false;
    let size = data.length;
    if (size === 0) {
      result = "(?:)";
      changed = true;
    }
    let inCharClass = false;
    let classStart = 0;
    const dotAllOutside = [];
    let hasNamedGroup = false;
    let namedBackreference = null;
    let numGroups = 0;
    let smallestEscape = Infinity;
    let quoteEnd = 0;
    let i = 0;
    while (i < size) {
      let ch = data[i];
      if (ch === "\\") {
        if (i + 1 < size) {
          ch = data[i + 1];
          if (ch === "Q" && !hasFlags && !inCharClass && i >= quoteEnd) {
            const end = data.indexOf("\\E", i + 2);
            quoteEnd = end < 0 ? size : end;
          }
          if (!inCharClass && i >= quoteEnd && ch >= "1" && ch <= "9") smallestEscape = Math.min(smallestEscape, TranslateRegExpString2.decimalEscapeAt(data, i));
          switch (ch) {
            case "\\":
              result += "\\\\";
              i += 2;
              continue;
            case "c":
              if (i + 2 < size) {
                let code = data[i + 2].charCodeAt(0);
                if (code >= 65 && code <= 90 || code >= 97 && code <= 122) {
                  let val = code % 32;
                  result += "\\x";
                  result += (val >> 4).toString(16).toUpperCase();
                  result += (val & 15).toString(16).toUpperCase();
                  i += 3;
                  changed = true;
                  continue;
                }
              }
              result += "c";
              i += 2;
              changed = true;
              continue;
            case "u":
              if (i + 2 < size) {
                if (data[i + 2] === "{") {
                  let j2 = i + 3;
                  let hasHex = false;
                  let closed = false;
                  while (j2 < size) {
                    const hexChar = data[j2];
                    if (hexChar === "}") {
                      closed = true;
                      break;
                    }
                    if (!TranslateRegExpString2.isHexadecimal(hexChar)) break;
                    hasHex = true;
                    j2++;
                  }
                  if (closed && hasHex) {
                    result += "\\x";
                    i += 2;
                    changed = true;
                    continue;
                  }
                } else {
                  const unit = TranslateRegExpString2.unicodeEscapeAt(data, i);
                  if (unit >= 0) {
                    const trail = unit >= 55296 && unit <= 56319 ? TranslateRegExpString2.unicodeEscapeAt(data, i + 6) : -1;
                    if (trail >= 56320 && trail <= 57343) {
                      result += hexEscape((unit - 55296 << 10) + (trail - 56320) + 65536);
                      i += 12;
                    } else {
                      result += "\\x{" + data.substring(i + 2, i + 6) + "}";
                      i += 6;
                    }
                    changed = true;
                    continue;
                  }
                }
              }
              result += "u";
              i += 2;
              changed = true;
              continue;
            case "x": {
              let isValidHex = false;
              if (i + 2 < size && data[i + 2] === "{") {
                let j2 = i + 3;
                let hasHex = false;
                let closed = false;
                while (j2 < size) {
                  const hexChar = data[j2];
                  if (hexChar === "}") {
                    closed = true;
                    break;
                  }
                  if (!TranslateRegExpString2.isHexadecimal(hexChar)) break;
                  hasHex = true;
                  j2++;
                }
                if (closed && hasHex) isValidHex = true;
              } else if (i + 3 < size && TranslateRegExpString2.isHexadecimal(data[i + 2]) && TranslateRegExpString2.isHexadecimal(data[i + 3])) isValidHex = true;
              if (isValidHex) {
                result += "\\x";
                i += 2;
              } else {
                result += "x";
                i += 2;
                changed = true;
              }
              continue;
            }
            case "s":
            case "S": {
              const members2 = ch === "s" ? JS_SPACE : JS_NOT_SPACE;
              if (inCharClass) {
                result += members2;
                i += 2;
                if (data[i] === "-" && !unicodeSets) {
                  result += "\\-";
                  i += 1;
                }
              } else {
                result += (ch === "s" ? "[" : "[^") + JS_SPACE + "]";
                i += 2;
              }
              changed = true;
              continue;
            }
            case "k":
              if (!inCharClass && namedBackreference === null) {
                const end = data[i + 2] === "<" ? data.indexOf(">", i + 3) : -1;
                namedBackreference = end < 0 ? "\\k" : data.substring(i, end + 1);
              }
              result += "k";
              i += 2;
              changed = true;
              continue;
            case "n":
            case "r":
            case "t":
            case "a":
            case "f":
            case "v":
            case "d":
            case "D":
            case "w":
            case "W":
            case "b":
            case "B":
            case "p":
            case "P":
            case "A":
            case "z":
            case "Q":
            case "E":
            case "0":
            case "1":
            case "2":
            case "3":
            case "4":
            case "5":
            case "6":
            case "7":
              result += "\\" + ch;
              i += 2;
              continue;
            default: {
              if (ch === "q" && inCharClass && unicodeSets) throw new RE2JSSyntaxException(ERR_CLASS_SET, data.substring(classStart));
              let cp2 = data.codePointAt(i + 1);
              if (cp2 >= 48 && cp2 <= 57 || cp2 >= 65 && cp2 <= 90 || cp2 >= 97 && cp2 <= 122) {
                let symSize2 = Utils.charCount(cp2);
                result += data.substring(i + 1, i + 1 + symSize2);
                i += symSize2 + 1;
                changed = true;
              } else {
                result += "\\";
                let symSize2 = Utils.charCount(cp2);
                result += data.substring(i + 1, i + 1 + symSize2);
                i += symSize2 + 1;
              }
              continue;
            }
          }
        }
      } else if (ch === "/") {
        result += "\\/";
        i += 1;
        changed = true;
        continue;
      } else if (ch === "." && !inCharClass && hasFlags && !dotAll) {
        result += JS_DOT;
        i += 1;
        changed = true;
        continue;
      } else if (inCharClass && unicodeSets && (ch === "[" || (ch === "-" || ch === "&") && data[i + 1] === ch)) throw new RE2JSSyntaxException(ERR_CLASS_SET, data.substring(classStart));
      else if (inCharClass && ch === "-" && data[i + 1] === "\\" && (data[i + 2] === "s" || data[i + 2] === "S")) {
        result += "\\-";
        i += 1;
        changed = true;
        continue;
      } else if (ch === "[") {
        if (!inCharClass && data[i + 1] === "]") {
          result += "[^\\x00-\\x{10FFFF}]";
          i += 2;
          changed = true;
          continue;
        }
        if (!inCharClass && data[i + 1] === "^" && data[i + 2] === "]") {
          result += "[\\x00-\\x{10FFFF}]";
          i += 3;
          changed = true;
          continue;
        }
        if (!inCharClass) classStart = i;
        inCharClass = true;
      } else if (ch === "]") inCharClass = false;
      else if (!inCharClass && ch === "(") {
        dotAllOutside.push(dotAll);
        const isQuoted = i < quoteEnd;
        if (data[i + 1] === "?") {
          if (data[i + 2] === "P" && data[i + 3] === "<" && !isQuoted) numGroups++;
          if (data[i + 2] === "<" && i + 3 < size && !"=!>)".includes(data[i + 3])) {
            hasNamedGroup = true;
            if (!isQuoted) numGroups++;
            result += "(?P<";
            i += 3;
            changed = true;
            continue;
          }
          dotAll = TranslateRegExpString2.dotAllInGroup(data, i + 2, dotAll);
        } else if (!isQuoted) numGroups++;
      } else if (!inCharClass && ch === ")") {
        if (dotAllOutside.length > 0) dotAll = dotAllOutside.pop();
      }
      let cp = data.codePointAt(i);
      let symSize = Utils.charCount(cp);
      result += data.substring(i, i + symSize);
      i += symSize;
    }
    if (smallestEscape <= numGroups) throw new RE2JSSyntaxException(ERR_BACKREFERENCE, `\\${smallestEscape}`);
    if (hasNamedGroup && namedBackreference !== null) throw new RE2JSSyntaxException(ERR_NAMED_BACKREFERENCE, namedBackreference);
    const finalResult = changed ? result : data;
    if (prefixFlags.length > 0) return `(?${prefixFlags})${finalResult}`;
    return finalResult;
  }
};
var execResult = (m2, input) => {
  const result = m2.matchArray();
  result.index = m2.start(0);
  result.input = input;
  result.groups = m2.namedGroupsObject();
  return result;
};
var RE2JS = class RE2JS2 {
  /**
  * Flag: case insensitive matching.
  */
  static CASE_INSENSITIVE = PublicFlags.CASE_INSENSITIVE;
  /**
  * Flag: dot ({@code .}) matches all characters, including newline.
  */
  static DOTALL = PublicFlags.DOTALL;
  /**
  * Flag: multiline matching: {@code ^} and {@code $} match at beginning and end of line, not just
  * beginning and end of input.
  */
  static MULTILINE = PublicFlags.MULTILINE;
  /**
  * Flag: Unicode groups (e.g. {@code \p\ Greek\} ) will be syntax errors.
  */
  static DISABLE_UNICODE_GROUPS = PublicFlags.DISABLE_UNICODE_GROUPS;
  /**
  * Flag: matches longest possible string.
  */
  static LONGEST_MATCH = PublicFlags.LONGEST_MATCH;
  /**
  * Flag: enable linear-time captureless lookbehinds.
  */
  static LOOKBEHINDS = PublicFlags.LOOKBEHINDS;
  /**
  * Returns a literal pattern string for the specified string.
  *
  * This method produces a string that can be used to create a <code>RE2JS</code> that would
  * match the string <code>s</code> as if it were a literal pattern.
  *
  * Metacharacters or escape sequences in the input sequence will be given no special meaning.
  *
  * @param {string} str The string to be literalized
  * @returns {string} A literal string replacement
  */
  static quote(str) {
    return Utils.quoteMeta(str);
  }
  /**
  * Quotes '\' and '$' in {@code str}, so that the returned string could be used in
  * replacement methods as a literal replacement of {@code str}.
  *
  * This is a convenience delegation to {@link Matcher.quoteReplacement}.
  *
  * @param {string} str the string to be quoted
  * @param {boolean} [javaMode=false] whether the replacement will be used in javaMode
  * @returns {string} the quoted string
  */
  static quoteReplacement(str, javaMode = false) {
    return Matcher.quoteReplacement(str, javaMode);
  }
  /**
  * Rewrites the parts of a JavaScript regular expression that RE2 writes in another way.
  *
  * This covers named groups, Unicode and control escapes (a surrogate pair of escapes becomes
  * one code point), `/`, the empty classes `[]` and `[^]`, and `\s` and `\S`, which become
  * classes of the JavaScript white space. For a RegExp object the flags `i`, `m` and `s` become
  * a `(?ims)` prefix, and `.` without the `s` flag becomes a class that also excludes `\r`,
  * U+2028 and U+2029. A string has no flags: its `.` is left as it is.
  *
  * It does not turn any JavaScript regular expression into an RE2 one. What RE2 cannot do
  * (backreferences, lookaheads, the class set syntax of the `v` flag) is rejected here or by
  * `RE2JS.compile()`, and some constructs keep their RE2 meaning, such as `^` and `$` with the
  * `m` flag, which see only `\n` as the end of a line. The README lists them.
  *
  * @param {string|RegExp} expr - The JavaScript regular expression, or its source.
  * @returns {string} - The regular expression in RE2 syntax, to pass to `RE2JS.compile()`.
  * @throws {RE2JSSyntaxException} For a backreference to a group of the expression (`\1`,
  * `\k<name>`), and for the class set syntax of a RegExp with the `v` flag.
  */
  static translateRegExp(expr) {
    return TranslateRegExpString.translate(expr);
  }
  /**
  * Helper: create new RE2JS with given regex and flags. Flregex is the regex with flags applied.
  * @param {string} regex
  * @param {number} [flags=0]
  * @returns {RE2JS}
  * @throws {RE2JSSyntaxException} if the regular expression is malformed, nests groups more
  * than 250 deep, or is too deep or too large by the parser's measure
  * @throws {RE2JSCompileException} if the compiled program would exceed the instruction budget
  */
  static compile(regex, flags = 0) {
    Utils.checkPattern(regex);
    Utils.checkFlags(flags);
    regex = Utils.toText(regex);
    let fregex = regex;
    if ((flags & RE2JS2.CASE_INSENSITIVE) !== 0) fregex = `(?i)${fregex}`;
    if ((flags & RE2JS2.DOTALL) !== 0) fregex = `(?s)${fregex}`;
    if ((flags & RE2JS2.MULTILINE) !== 0) fregex = `(?m)${fregex}`;
    let re2Flags = RE2Flags.PERL;
    if ((flags & RE2JS2.DISABLE_UNICODE_GROUPS) !== 0) re2Flags &= ~RE2Flags.UNICODE_GROUPS;
    if ((flags & RE2JS2.LOOKBEHINDS) !== 0) re2Flags |= RE2Flags.LOOKBEHIND;
    const p = new RE2JS2(regex, flags);
    p.re2Input = RE2.compileImpl(fregex, re2Flags, (flags & RE2JS2.LONGEST_MATCH) !== 0);
    return p;
  }
  /**
  * Matches a string against a regular expression.
  *
  * @param {string} regex the regular expression
  * @param {string|number[]|Uint8Array} input the input
  * @returns {boolean} true if the regular expression matches the entire input
  * @throws RE2JSSyntaxException if the regular expression is malformed
  */
  static matches(regex, input) {
    return RE2JS2.compile(regex).testExact(input);
  }
  /**
  * This is visible for testing.
  * @private
  */
  static initTest(pattern, flags, re2) {
    if (pattern == null) throw new Error("pattern is null");
    if (re2 == null) throw new Error("re2 is null");
    const p = new RE2JS2(pattern, flags);
    p.re2Input = re2;
    return p;
  }
  /**
  *
  * @param {string} pattern
  * @param {number} flags
  */
  constructor(pattern, flags) {
    this.patternInput = pattern;
    this.flagsInput = flags;
    this.re2Input = null;
  }
  /**
  * Releases memory used by internal caches associated with this pattern. Does not change the
  * observable behaviour. Useful for tests that detect memory leaks via allocation tracking.
  */
  reset() {
    this.re2Input.reset();
  }
  /**
  * Returns the flags used in the constructor.
  * @returns {number}
  */
  flags() {
    return this.flagsInput;
  }
  /**
  * Returns the pattern used in the constructor.
  * @returns {string}
  */
  pattern() {
    return this.patternInput;
  }
  re2() {
    return this.re2Input;
  }
  /**
  * Matches a string against a regular expression.
  *
  * @param {string|number[]|Uint8Array} input the input
  * @returns {boolean} true if the regular expression matches the entire input
  */
  matches(input) {
    return this.testExact(input);
  }
  /**
  * Creates a new {@code Matcher} matching the pattern against the input.
  *
  * @param {string|number[]|Uint8Array|MatcherInputBase} input the input string
  * @returns {Matcher}
  */
  matcher(input) {
    if (Utils.isByteArray(input)) input = MatcherInput.utf8(input);
    return new Matcher(this, input);
  }
  /**
  * Tests whether the regular expression matches any part of the input string.
  * Performance Note: This method is highly optimized. Because it only returns
  * a boolean and does not extract capture groups, it bypasses the `Matcher` overhead
  * and guarantees execution on the high-speed DFA engine whenever possible.
  *
  * @param {string|number[]|Uint8Array} input - The input string or UTF-8 byte array to test against.
  * @returns {boolean} `true` if the pattern is found anywhere in the input, `false` otherwise.
  */
  test(input) {
    if (Utils.isByteArray(input)) return this.re2Input.matchUTF8(input);
    return this.re2Input.match(input);
  }
  /**
  * Tests whether the regular expression matches the ENTIRE input string.
  * * **Performance Note:** This operates identically to `.matches()`, but is significantly
  * faster because it does not request capture group data. By requesting 0 capture groups,
  * it securely routes execution through the DFA fast-path.
  *
  * @param {string|number[]|Uint8Array} input - The input string or UTF-8 byte array to test against.
  * @returns {boolean} `true` if the exact input string fully matches the pattern, `false` otherwise.
  */
  testExact(input) {
    const machineInput = Utils.isByteArray(input) ? MachineInput.fromUTF8(input) : MachineInput.fromUTF16(input);
    return this.re2Input.executeEngine(machineInput, 0, RE2Flags.ANCHOR_BOTH, 0) !== null;
  }
  /**
  * Executes a search for a match in a specified string.
  * Returns a result array, or null if no match is found.
  * The returned array perfectly mirrors standard JavaScript `RegExpExecArray`,
  * including `.index`, `.input`, and `.groups` properties.
  *
  * @param {string|number[]|Uint8Array} input the input string or byte array
  * @returns {Array|null} the match array with index, input, and groups properties, or null
  */
  exec(input) {
    const m2 = this.matcher(input);
    return m2.find() ? execResult(m2, input) : null;
  }
  /**
  * Splits input around instances of the regular expression. It returns an array giving the strings
  * that occur before, between, and after instances of the regular expression.
  *
  * If {@code limit <= 0}, there is no limit on the size of the returned array. If
  * {@code limit == 0}, empty strings that would occur at the end of the array are omitted. If
  * {@code limit > 0}, at most limit strings are returned. The final string contains the remainder
  * of the input, possibly including additional matches of the pattern.
  *
  * @param {string|number[]|Uint8Array} input the input string or byte array to be split
  * @param {number} [limit=0] the limit, an integer: at most that many pieces if it is positive;
  *   as many as there are otherwise, without trailing empty strings if it is 0
  * @throws {TypeError} if the limit is not an integer
  * @returns {string[]} the split strings
  */
  split(input, limit = 0) {
    if (!Number.isInteger(limit)) throw new TypeError(`The limit must be an integer, not ${typeof limit === "number" ? limit : Utils.typeName(limit)}`);
    const m2 = this.matcher(input);
    const result = [];
    let emptiesSkipped = 0;
    let last = 0;
    while (m2.find()) {
      if (last === 0 && m2.end() === 0) {
        last = m2.end();
        continue;
      }
      if (limit > 0 && result.length === limit - 1) break;
      if (last === m2.start()) {
        if (limit === 0) {
          emptiesSkipped += 1;
          last = m2.end();
          continue;
        }
      } else while (emptiesSkipped > 0) {
        result.push("");
        emptiesSkipped -= 1;
      }
      result.push(m2.substring(last, m2.start()));
      last = m2.end();
    }
    if (limit === 0 && last !== m2.inputLength()) {
      while (emptiesSkipped > 0) {
        result.push("");
        emptiesSkipped -= 1;
      }
      result.push(m2.substring(last, m2.inputLength()));
    }
    if (limit !== 0 || result.length === 0 && !(last === m2.inputLength() && last > 0)) result.push(m2.substring(last, m2.inputLength()));
    return result;
  }
  /**
  * Returns an iterator of all results matching a string against the regular expression,
  * including capturing groups.
  *
  * @param {string|number[]|Uint8Array} input the input string or byte array
  * @returns {IterableIterator<RegExpMatchArray>}
  */
  *matchAll(input) {
    const m2 = this.matcher(input);
    while (m2.find()) yield execResult(m2, input);
  }
  /**
  *
  * @returns {string}
  */
  toString() {
    return this.patternInput;
  }
  /**
  * Returns the program size of this pattern.
  *
  * <p>
  * Similar to the C++ implementation, the program size is a very approximate measure of a regexp's
  * "cost". Larger numbers are more expensive than smaller numbers.
  * </p>
  *
  * @returns {number} the program size of this pattern
  */
  programSize() {
    return this.re2Input.numberOfInstructions();
  }
  /**
  * Returns the number of capturing groups in this matcher's pattern. Group zero denotes the entire
  * pattern and is excluded from this count.
  *
  * @returns {number} the number of capturing groups in this pattern
  */
  groupCount() {
    return this.re2Input.numberOfCapturingGroups();
  }
  /**
  * Return a map of the capturing groups in this matcher's pattern, where key is the name and value
  * is the index of the group in the pattern. The map is shared by everything that uses this
  * pattern and is frozen; copy it to change it.
  * @returns {Readonly<Record<string, number>>}
  */
  namedGroups() {
    return this.re2Input.namedGroups;
  }
  /**
  *
  * @param {*} other
  * @returns {boolean}
  */
  equals(other) {
    if (this === other) return true;
    if (other === null || other === void 0 || this.constructor !== other.constructor) return false;
    return this.flagsInput === other.flagsInput && this.patternInput === other.patternInput;
  }
};

// src/base/pattern.ts
var RESULTS_MAX = 4096;
var SPACE = String.raw`\t-\r \xa0\x{1680}\x{2000}-\x{200a}\x{2028}\x{2029}\x{202f}\x{205f}\x{3000}\x{feff}`;
var NOT_SPACE = String.raw`\x00-\x08\x0e-\x1f!-\x9f\xa1-\x{167f}\x{1681}-\x{1fff}\x{200b}-\x{2027}\x{202a}-\x{202e}\x{2030}-\x{205e}\x{2060}-\x{2fff}\x{3001}-\x{fefe}\x{ff00}-\x{10ffff}`;
var ANY = String.raw`\x00-\x{10ffff}`;
var OUTSIDE_CLASS = /* @__PURE__ */ new Map([
  [".", String.raw`[^\n\r\x{2028}\x{2029}]`],
  ["\\s", `[${SPACE}]`],
  ["\\S", `[${NOT_SPACE}]`],
  ["[]", `[^${ANY}]`],
  ["[^]", `[${ANY}]`]
]);
var INSIDE_CLASS = /* @__PURE__ */ new Map([
  ["[", "\\["],
  ["\\b", "\\x08"],
  ["\\s", SPACE],
  ["\\S", NOT_SPACE]
]);
var CHARACTER = /\\u[dD][89abAB]\w\w\\u[dD][c-fC-F]\w\w|\\u\w{4}|\\c.|\\.|./sy;
var CLASS_START = /\[\^?\]?/y;
function compilePattern(source, ignoreCase) {
  const compiled = compile(source, ignoreCase);
  if (compiled === void 0) return void 0;
  const results = /* @__PURE__ */ new Map();
  return {
    test(subject) {
      const known = results.get(subject);
      if (known !== void 0) return known;
      if (results.size >= RESULTS_MAX) results.clear();
      const result = compiled.test(subject);
      results.set(subject, result);
      return result;
    }
  };
}
function toRe2(source) {
  let result = "";
  let isInClass = false;
  for (let at2 = 0; at2 < source.length; ) {
    const tokens = !isInClass && source[at2] === "[" ? CLASS_START : CHARACTER;
    tokens.lastIndex = at2;
    const token = tokens.exec(source)?.[0] ?? "";
    at2 += token.length;
    result += (isInClass ? INSIDE_CLASS : OUTSIDE_CLASS).get(token) ?? translateEscape(token);
    if (tokens === CLASS_START) isInClass = !token.endsWith("]");
    else if (token === "]") isInClass = false;
  }
  return result;
}
function translateEscape(token) {
  const hex2 = (codePoint = 0) => `\\x{${codePoint.toString(16)}}`;
  if (token.startsWith("\\u")) return hex2(JSON.parse(`"${token}"`).codePointAt(0));
  if (token.startsWith("\\c")) return hex2(token.charCodeAt(2) % 32);
  if (/^\\[1-9]/.test(token)) throw new SyntaxError("back reference");
  return token;
}
function compile(source, ignoreCase) {
  try {
    RegExp(source, "u");
    return RE2JS.compile(toRe2(source), ignoreCase ? RE2JS.CASE_INSENSITIVE : 0);
  } catch {
    return void 0;
  }
}

// src/model/constraint.ts
var CONSTRAINT_CHARS_MAX = 1024;
var SUBJECT_CHARS_MAX = 128;
var KEY = /^[a-z_][a-z0-9\-_.]+$/i;
var VALUE = /^[a-z0-9:\-_\s.*/()?+[\]\\^$|]+$/i;
var OPERATORS = ["==", "!="];
var NODE_LABEL = "node.labels.";
var ENGINE_LABEL = "engine.labels.";
function parseConstraint(text2) {
  const operator = OPERATORS.find((each) => text2.includes(each));
  if (operator === void 0) {
    const hint = text2.includes("=") ? `: did you mean '${text2.replace("=", "==")}'?` : "";
    return `constraint expected one operator from ${OPERATORS.join(", ")}${hint}`;
  }
  const at2 = text2.indexOf(operator);
  const key = text2.slice(0, at2).trim();
  const rest2 = text2.slice(at2 + operator.length).trim();
  const isSoft = rest2.startsWith("~");
  const value = isSoft ? rest2.slice(1).trim() : rest2;
  if (!KEY.test(key)) return `key '${key}' is invalid`;
  if (!VALUE.test(value) || value.length > CONSTRAINT_CHARS_MAX)
    return `value '${value}' is invalid`;
  const pattern = compileValue(value);
  if (typeof pattern === "string") return pattern;
  return { key, isEqual: operator === "==", isSoft, value, ...pattern && { pattern } };
}
var parsedLists = /* @__PURE__ */ new WeakMap();
function parseConstraints(texts) {
  const parsed2 = parsedLists.get(texts) ?? parseEachConstraint(texts);
  if (texts.length > 0) parsedLists.set(texts, parsed2);
  return parsed2;
}
function parsePlacement({ constraints = [], needsLabels } = {}) {
  const parsed2 = parseConstraints(constraints);
  return needsLabels && typeof parsed2 !== "string" ? parsed2.map((one) => ({ ...one, needsLabel: true })) : parsed2;
}
function parseEachConstraint(texts, parse2 = parseConstraint) {
  const parsed2 = [];
  for (const text2 of texts) {
    const constraint = parse2(text2);
    if (typeof constraint === "string") return constraint;
    parsed2.push(constraint);
  }
  return parsed2;
}
function satisfies(node2, constraint) {
  const { key } = constraint;
  const name = key.toLowerCase();
  if (name === "node.ip") return satisfiesAddress(node2.address, constraint);
  const subjects = subjectsOf(node2, name, constraint);
  if (subjects === void 0) return false;
  return matchesAnyValue(constraint, subjects);
}
function subjectsOf(node2, name, { key, needsLabel }) {
  const { description, spec } = node2;
  switch (name) {
    case "node.id":
      return [node2.id];
    case "node.hostname":
      return [description.hostname];
    case "node":
      return [node2.id, description.hostname];
    case "node.role":
      return [node2.observedRole ?? spec.role];
    case "node.platform.os":
      return [description.os];
    case "node.platform.arch":
      return architectures(description.architecture);
    default: {
      const label = labelOf(node2, key);
      return label && (needsLabel && label.isMissing ? [] : [label.value]);
    }
  }
}
function labelOf(node2, key) {
  for (const [prefix, labels] of [
    [NODE_LABEL, node2.spec.labels],
    [ENGINE_LABEL, node2.description.engineLabels]
  ]) {
    if (key.length <= prefix.length || !key.toLowerCase().startsWith(prefix)) continue;
    const label = key.slice(prefix.length);
    const isMissing = !Object.hasOwn(labels, label);
    return { value: isMissing ? "" : labels[label] ?? "", isMissing };
  }
  return void 0;
}
var ARCHITECTURE_NAMES = [
  ["x86_64", "amd64"],
  ["aarch64", "arm64"]
];
function architectures(name) {
  return ARCHITECTURE_NAMES.find((names) => names.includes(name)) ?? [name];
}
function matchesAnyValue(constraint, subjects) {
  return subjects.some((subject) => isMatch(constraint, subject)) === constraint.isEqual;
}
function isMatch({ value, pattern }, subject) {
  if (pattern === void 0) return subject.toLowerCase() === value.toLowerCase();
  return pattern.test(subject.slice(0, SUBJECT_CHARS_MAX));
}
function satisfiesAddress(address, constraint) {
  const { value, isEqual: isEqual2, pattern } = constraint;
  if (import_ipaddr6.default.isValidCIDR(value)) {
    if (!import_ipaddr6.default.isValid(address)) return !isEqual2;
    const [network, bits] = import_ipaddr6.default.parseCIDR(value);
    const ip = import_ipaddr6.default.process(address);
    const isWithin = ip.kind() === network.kind() && ip.match(network, bits);
    return isWithin === isEqual2;
  }
  if (import_ipaddr6.default.isValid(value)) {
    const isSame3 = import_ipaddr6.default.isValid(address) && import_ipaddr6.default.process(address).toString() === import_ipaddr6.default.process(value).toString();
    return isSame3 === isEqual2;
  }
  return pattern !== void 0 && isMatch(constraint, address) === isEqual2;
}
var isRegex = (value) => value.length > 2 && value.startsWith("/") && value.endsWith("/");
function compileValue(value) {
  if (!isRegex(value) && !value.includes("*")) return void 0;
  const body = isRegex(value) ? value.slice(1, -1) : `^${globOf(value)}$`;
  const source = body.replace(/^\(\?i\)/, "");
  const ignoreCase = !isRegex(value) || source !== body;
  return compilePattern(source, ignoreCase) ?? `value '${value}' is invalid`;
}
function globOf(value) {
  const parts = value.split(/\*+/);
  return parts.map((part) => part.replace(/[\\^$.*+?()[\]{}|/]/g, "\\$&")).join(".*");
}

// src/model/untrusted.ts
var UNTRUSTED_LEVEL = LABELS["shoal.untrusted"].level;
var hasUntrustedMark = (labels = {}) => "shoal.untrusted" in labels && readLabel("shoal.untrusted", labels) === true;
var isUntrusted = (node2) => node2?.spec.role === "worker" && hasUntrustedMark(node2.spec.labels);
function selects(node2, { key, isEqual: isEqual2 }) {
  const name = key.toLowerCase();
  if (!isEqual2) return false;
  if (name.startsWith("node.labels.")) return Boolean(labelOf(node2, key)?.value);
  return ["node", "node.id", "node.hostname"].includes(name);
}
function isPlacedOn(node2, { placement }) {
  const constraints = parsePlacement(placement);
  if (typeof constraints === "string") return false;
  const hard = constraints.filter(({ isSoft }) => !isSoft);
  return hard.some((one) => selects(node2, one)) && hard.every((one) => satisfies(node2, one));
}
function listPlacedSites(node2, services) {
  const routed = [...services].filter(({ spec }) => "shoal.http.host" in spec.labels);
  const placed = new Set(routed.flatMap(({ id, spec }) => isPlacedOn(node2, spec.task) ? id : []));
  if (placed.size === 0) return [];
  return deriveSites(toRoutedServices(routed)).filter(
    ({ routes }) => routes.every(({ serviceId }) => placed.has(serviceId))
  );
}
function mayAttach(node2, network, services) {
  if (!isUntrusted(node2) || "shoal.bench" in network.spec.labels) return true;
  return [...services].some(
    ({ spec, pendingDelete }) => !pendingDelete && listNetworks(spec).some(({ target }) => target === network.id) && isPlacedOn(node2, spec.task)
  );
}

// src/model/releases.ts
var RELEASES_LEVEL = 9;
var DEPLOY_LOCK_LEASE_MS = 15e3;
var CAUSE_CHARS_MAX = 500;
var isDeployLockHeld = (turn, nowMs) => turn !== void 0 && Math.abs(nowMs - turn.renewedAtMs) < DEPLOY_LOCK_LEASE_MS;
var hasReleaseFailed = ({ outcome }) => outcome === "failed" || outcome === "rolled-back";
var isGoodRelease = ({ outcome }) => outcome === "deployed" || outcome === "succeeded";

// src/control/store/core/ip.ts
var import_ipaddr7 = __toESM(require_ipaddr(), 1);
var V4 = /^(?:0|[1-9]\d{0,2})(?:\.(?:0|[1-9]\d{0,2})){3}$/;
function bitsOf(family) {
  return family === 4 ? 32 : 128;
}
function parseNumericAddress(text2) {
  if (V4.test(text2)) {
    let value2 = 0;
    for (const part of text2.split(".")) {
      if (Number(part) > 255) return void 0;
      value2 = value2 * 256 + Number(part);
    }
    return { family: 4, value: BigInt(value2) };
  }
  if (!text2.includes(":") || text2.includes("%") || !import_ipaddr7.default.IPv6.isValid(text2)) return void 0;
  const parsed2 = import_ipaddr7.default.IPv6.parse(text2);
  if (parsed2.isIPv4MappedAddress()) return void 0;
  let value = 0n;
  for (const part of parsed2.parts) value = value << 16n | BigInt(part);
  return { family: 6, value };
}
function formatNumericAddress({ family, value }) {
  if (family === 4) {
    const bits = Number(value);
    return `${bits >>> 24}.${bits >>> 16 & 255}.${bits >>> 8 & 255}.${bits & 255}`;
  }
  const bytes = [];
  for (let shift = bitsOf(family) - 8; shift >= 0; shift -= 8)
    bytes.push(Number(value >> BigInt(shift) & 0xffn));
  return import_ipaddr7.default.fromByteArray(bytes).toString();
}
function parseCidr(text2) {
  const match = /^([^/]+)\/(0|[1-9]\d{0,2})$/.exec(text2);
  const address = parseNumericAddress(match?.[1] ?? "");
  const prefix = Number(match?.[2]);
  if (address === void 0 || prefix > bitsOf(address.family)) return void 0;
  return { ...address, prefix };
}
function formatCidr(cidr) {
  return `${formatNumericAddress(cidr)}/${cidr.prefix}`;
}
function subnetSize(cidr) {
  return 1n << BigInt(bitsOf(cidr.family) - cidr.prefix);
}
function networkOf(cidr) {
  return { ...cidr, value: cidr.value & ~(subnetSize(cidr) - 1n) };
}
function lastOf(cidr) {
  return networkOf(cidr).value + subnetSize(cidr) - 1n;
}
function contains(cidr, address) {
  return cidr.family === address.family && address.value >= networkOf(cidr).value && address.value <= lastOf(cidr);
}
function overlaps(a, b2) {
  return a.family === b2.family && networkOf(a).value <= lastOf(b2) && networkOf(b2).value <= lastOf(a);
}

// src/model/surroundings.ts
var import_ipaddr8 = __toESM(require_ipaddr(), 1);
var SURROUNDINGS_LEVEL = 10;
var DEFAULT_ADDRESS_POOL = "10.0.0.0/8";

// src/control/store/core/subnets.ts
var PREFIX_MAX = { 4: 30, 6: 126 };
var ULA_SUBNET_PREFIX = 64;
var CROWDED = parseCidr("10.0.0.0/10");
var REMOTE_POOL = "10.72.0.0/13";
function firstFreeBlock(pool, prefix, taken) {
  const within2 = taken.filter((block) => overlaps(block, pool)).sort((a, b2) => networkOf(a).value < networkOf(b2).value ? -1 : 1);
  const size = subnetSize({ ...pool, prefix });
  let candidate = networkOf({ ...pool, prefix: pool.prefix }).value;
  for (const block of within2) {
    if (networkOf(block).value > candidate + size - 1n) break;
    const after = lastOf(block) + 1n;
    if (after > candidate) candidate = (after + size - 1n) / size * size;
  }
  return candidate + size - 1n <= lastOf(pool) ? { family: pool.family, value: candidate, prefix } : void 0;
}
function allocateSubnets(request, pools, former = { own: [], others: [] }) {
  const taken = [...pools.taken];
  const subnets = [];
  const families = /* @__PURE__ */ new Set();
  const add = (cidr, spec) => {
    if (taken.some((block) => overlaps(block, cidr))) throw invalid(writeReason("poolOverlaps"));
    taken.push(cidr);
    families.add(cidr.family);
    subnets.push(makeSubnet(cidr, spec));
  };
  for (const spec of request.ipam) {
    if (spec.subnet !== "") add(parseSubnet(spec, request.ipv6), spec);
    else rejectWithoutSubnet(spec);
  }
  if (!families.has(4))
    add(
      formerBlock(4, former, pools) ?? distantBlock(pools, [...taken, ...former.others]) ?? defaultBlock(pools, taken),
      { subnet: "" }
    );
  if (request.ipv6 && !families.has(6))
    add(formerBlock(6, former, pools) ?? ulaBlock(pools.ulaPrefix, taken, former.others), {
      subnet: ""
    });
  return subnets.sort((a, b2) => Number(a.subnet.includes(":")) - Number(b2.subnet.includes(":")));
}
function parseSubnet(spec, ipv62) {
  const cidr = parseCidr(spec.subnet);
  if (cidr === void 0)
    throw invalid(`invalid subnet ${spec.subnet}: invalid CIDR block notation`);
  const network = networkOf(cidr);
  if (network.value !== cidr.value)
    throw invalid(`invalid subnet ${spec.subnet}: it should be ${formatCidr(network)}`);
  if (cidr.family === 6 && !ipv62)
    throw invalid(`subnet ${spec.subnet} is IPv6: create the network with --ipv6`);
  if (cidr.prefix > PREFIX_MAX[cidr.family])
    throw invalid(`subnet ${spec.subnet} is too small: use /${PREFIX_MAX[cidr.family]} or larger`);
  if (cidr.prefix === 0) throw invalid(`subnet ${spec.subnet} is too large: it is everything`);
  return cidr;
}
function rejectWithoutSubnet(spec) {
  if (spec.ipRange !== void 0) throw invalid(`no matching subnet for range ${spec.ipRange}`);
  if (spec.gateway !== void 0) throw invalid(`no matching subnet for gateway ${spec.gateway}`);
  for (const aux of Object.values(spec.auxAddresses ?? {}))
    throw invalid(`no matching subnet for aux-address ${aux}`);
}
function makeSubnet(cidr, spec) {
  const aux = {};
  for (const [name, text2] of Object.entries(spec.auxAddresses ?? {}))
    aux[name] = addressInside(cidr, text2, "aux-address", "auxiliary address");
  const gateway = spec.gateway === void 0 ? firstAddress(cidr, new Set(Object.values(aux))) : addressInside(cidr, spec.gateway, "gateway");
  if (Object.values(aux).includes(gateway))
    throw invalid(`auxiliary address ${gateway} is the gateway of ${formatCidr(cidr)}`);
  return {
    subnet: formatCidr(cidr),
    gateway,
    ...spec.ipRange === void 0 ? {} : { ipRange: parseRange2(cidr, spec.ipRange) },
    ...spec.auxAddresses === void 0 ? {} : { auxAddresses: aux }
  };
}
function addressInside(cidr, text2, option, what = option) {
  const address = parseNumericAddress(text2);
  if (address === void 0) throw invalid(`invalid ${what} ${text2}: invalid address`);
  if (!contains(cidr, address)) throw invalid(`no matching subnet for ${option} ${text2}`);
  if (!isHost(cidr, address.value))
    throw invalid(`invalid ${what} ${text2}: it is the network or broadcast address`);
  return formatNumericAddress(address);
}
function isHost(cidr, value) {
  return value !== networkOf(cidr).value && !(cidr.family === 4 && value === lastOf(cidr));
}
function parseRange2(cidr, text2) {
  const range = parseCidr(text2);
  if (range === void 0) throw invalid(`invalid ip-range ${text2}: invalid CIDR block notation`);
  if (!contains(cidr, range) || range.prefix < cidr.prefix)
    throw invalid(`no matching subnet for range ${text2}`);
  const network = networkOf(range);
  if (network.value !== range.value)
    throw invalid(`invalid ip-range ${text2}: it should be ${formatCidr(network)}`);
  return formatCidr(range);
}
function firstAddress(cidr, reserved) {
  for (let value = cidr.value + 1n; isHost(cidr, value) && value <= lastOf(cidr); value++) {
    const text2 = formatNumericAddress({ family: cidr.family, value });
    if (!reserved.has(text2)) return text2;
  }
  throw invalid(`subnet ${formatCidr(cidr)} has no address left for its gateway`);
}
function freeBlock(pools, taken) {
  for (const text2 of pools.defaultAddressPool) {
    const pool = parseCidr(text2);
    const block = pool && firstFreeBlock(pool, pools.subnetSize, taken);
    if (block !== void 0) return block;
  }
  return void 0;
}
function distantBlock(pools, taken) {
  const { defaultAddressPool: own2, subnetSize: subnetSize2, avoided = [], nearby = [], routed = [] } = pools;
  const isCrowded = own2.join() === DEFAULT_ADDRESS_POOL && subnetSize2 >= 16 && nearby.some((block) => overlaps(block, CROWDED));
  const defaultAddressPool = isCrowded ? [REMOTE_POOL, ...own2] : own2;
  return freeBlock({ ...pools, defaultAddressPool }, [...taken, ...avoided, ...nearby, ...routed]);
}
function formerBlock(family, { own: own2 }, pools) {
  const { taken, avoided = [], nearby = [], routed = [] } = pools;
  const excluded = [...taken, ...avoided, ...nearby, ...routed];
  const sources = (family === 4 ? pools.defaultAddressPool : [pools.ulaPrefix]).flatMap(
    (text2) => parseCidr(text2) ?? []
  );
  return own2.find(
    (block) => block.prefix === (family === 4 ? pools.subnetSize : ULA_SUBNET_PREFIX) && sources.some((pool) => contains(pool, block)) && !excluded.some((other) => overlaps(other, block))
  );
}
function defaultBlock(pools, taken) {
  const block = distantBlock(pools, taken) ?? freeBlock(pools, [...taken, ...pools.avoided ?? [], ...pools.routed ?? []]) ?? freeBlock(pools, [...taken, ...pools.avoided ?? []]) ?? freeBlock(pools, taken);
  if (block !== void 0) return block;
  throw exhausted(
    "subnet",
    "could not find an available, non-overlapping IPv4 address pool among the defaults to assign to the network"
  );
}
function ulaBlock(ulaPrefix, taken, avoided) {
  const pool = parseCidr(ulaPrefix);
  const block = pool && (firstFreeBlock(pool, ULA_SUBNET_PREFIX, [...taken, ...avoided]) ?? firstFreeBlock(pool, ULA_SUBNET_PREFIX, taken));
  if (block !== void 0) return block;
  throw exhausted("subnet", `no IPv6 subnet is left in the swarm's prefix ${ulaPrefix}`);
}
function checkDefaultPools(pools, subnetSize2) {
  if (pools.length === 0) throw invalid("at least one default address pool is needed");
  if (!Number.isInteger(subnetSize2) || subnetSize2 < 1 || subnetSize2 > PREFIX_MAX[4])
    throw invalid(`invalid subnet size ${subnetSize2}: use a number from 1 to ${PREFIX_MAX[4]}`);
  const seen = [];
  for (const text2 of pools) {
    const pool = parseCidr(text2);
    if (pool === void 0 || pool.family !== 4)
      throw invalid(`invalid default address pool ${text2}: give an IPv4 block such as 10.0.0.0/8`);
    if (networkOf(pool).value !== pool.value)
      throw invalid(
        `invalid default address pool ${text2}: it should be ${formatCidr(networkOf(pool))}`
      );
    if (pool.prefix > subnetSize2)
      throw invalid(`default address pool ${text2} is smaller than one subnet of /${subnetSize2}`);
    if (seen.some((other) => overlaps(other, pool)))
      throw invalid(`default address pool ${text2} overlaps with another one`);
    seen.push(pool);
  }
}

// src/control/store/core/addresses.ts
function cidrOf(text2) {
  const cidr = parseCidr(text2);
  assert(cidr !== void 0, `stored subnet ${text2} is malformed`);
  return cidr;
}
var parsedSubnets = /* @__PURE__ */ new WeakMap();
function parsedSubnet(subnet) {
  return entryOf(parsedSubnets, subnet, () => {
    const cidr = cidrOf(subnet.subnet);
    const range = subnet.ipRange === void 0 ? cidr : cidrOf(subnet.ipRange);
    const reserved = reservedAddresses(subnet);
    return { cidr, lowest: networkOf(range).value, highest: lastOf(range), reserved };
  });
}
function reservedAddresses(subnet) {
  const reserved = /* @__PURE__ */ new Map([[subnet.gateway, "the gateway"]]);
  for (const [name, address] of Object.entries(subnet.auxAddresses ?? {}))
    reserved.set(address, `the auxiliary address ${name}`);
  return reserved;
}
function nextFreeAddress(subnet, used, last) {
  const { cidr, lowest, highest, reserved } = parsedSubnet(subnet);
  const lastValue = last === void 0 ? void 0 : parseNumericAddress(last)?.value;
  const start = lastValue !== void 0 && lastValue >= lowest && lastValue < highest ? lastValue + 1n : lowest;
  let value = start;
  do {
    const text2 = formatNumericAddress({ family: cidr.family, value });
    if (isHost(cidr, value) && !reserved.has(text2) && !used.has(text2)) return text2;
    value = value === highest ? lowest : value + 1n;
  } while (value !== start);
  return void 0;
}
function subnetOf(subnets, address) {
  const parsed2 = parseNumericAddress(address);
  if (parsed2 === void 0) return void 0;
  return subnets.find((subnet) => {
    const cidr = cidrOf(subnet.subnet);
    return contains(cidr, parsed2) && isHost(cidr, parsed2.value);
  });
}
function deriveMac(address, salt = 0) {
  const parsed2 = parseNumericAddress(address);
  assert(parsed2 !== void 0, `allocated address ${address} is malformed`);
  let low = Number(parsed2.value & 0xffffffffn);
  if (parsed2.family === 6) {
    low = 2166136261 ^ salt;
    for (let shift = 120n; shift >= 0n; shift -= 8n)
      low = Math.imul(low ^ Number(parsed2.value >> shift & 0xffn), 16777619);
  }
  const hex2 = (low >>> 0).toString(16).padStart(8, "0");
  return `02:42:${hex2.slice(0, 2)}:${hex2.slice(2, 4)}:${hex2.slice(4, 6)}:${hex2.slice(6, 8)}`;
}

// src/control/store/core/address-plan.ts
var RETENTION_MS = 36e5;
var RETAINED_VIPS_MAX = 512;
var AddressPlan = class {
  #state;
  #allocated = new MultiMap();
  #cursors = /* @__PURE__ */ new Map();
  #atMs;
  constructor(state, atMs) {
    this.#state = state;
    this.#atMs = atMs;
  }
  /**
   * Allocates one address per family of the network, IPv4 first, as `10.0.1.5/24`.
   *
   * @param requested At most one address per family; the others are chosen.
   * @param former Addresses with prefix lengths, which are chosen if they are still available.
   * @throws SwarmError `SWARM_INVALID`, `SWARM_EXHAUSTED`.
   */
  endpoint(network, requested = [], former = []) {
    const chosen = requested.map((text2) => this.#validate(network, text2));
    const families = new Set(network.subnets.map((subnet) => parsedSubnet(subnet).cidr.family));
    for (const family of families) {
      const ofFamily = chosen.filter(({ subnet }) => parsedSubnet(subnet).cidr.family === family);
      if (ofFamily.length > 1)
        throw invalid(`several IPv${family} addresses were asked for: name one`);
      if (ofFamily.length === 0)
        chosen.push(this.#findFormer(network, family, former) ?? this.#findFree(network, family));
    }
    return chosen.sort((a, b2) => Number(a.address.includes(":")) - Number(b2.address.includes(":"))).map((one) => this.#allocate(network, one));
  }
  /**
   * Virtual IPs of a service: one per family of the network, IPv4 first, as `10.0.1.5/24`. Only
   * IPv4 on an ingress network, where services are reached by published port.
   *
   * @param existing Addresses that the service keeps; the first of each family applies.
   * @throws SwarmError `SWARM_EXHAUSTED`.
   */
  virtual(network, existing2 = [], owner) {
    const families = new Set(network.subnets.map((subnet) => parsedSubnet(subnet).cidr.family));
    return [4, 6].filter((family) => families.has(family) && (family === 4 || network.spec.ingress !== true)).map(
      (family) => existing2.find((address) => address.includes(":") === (family === 6)) ?? this.#allocate(
        network,
        (owner && this.#findRetained(network, family, owner)) ?? this.#findFree(network, family)
      )
    );
  }
  /** Allocates a specific address, even a retained one. @throws SwarmError `SWARM_INVALID`. */
  claim(network, address) {
    return this.#allocate(network, this.#validate(network, address));
  }
  /** Remembers a VIP that this decision releases. */
  retain({ networkId, address }, serviceName) {
    const entry = { address: withoutPrefix(address), serviceName, releasedAtMs: this.#atMs };
    this.#setRetained(networkId, [...this.#retained(networkId), entry].slice(-RETAINED_VIPS_MAX));
  }
  /**
   * MACs derived from IPv4 addresses are unique within a network; hashes of IPv6 addresses may
   * collide.
   *
   * @param addresses All addresses of the endpoint, IPv4 first.
   */
  mac(network, addresses) {
    const [cidr = ""] = addresses;
    const address = cidr.slice(0, cidr.indexOf("/"));
    const mac2 = deriveMac(address);
    if (!address.includes(":")) return mac2;
    const used = /* @__PURE__ */ new Set();
    for (const id of this.#state.addressesOn(network.id).values())
      used.add(this.#state.row("attachment", id)?.mac ?? "");
    let salt = 0;
    let free = mac2;
    while (used.has(free)) free = deriveMac(address, ++salt);
    return free;
  }
  changes() {
    return [...this.#cursors].map(([id, row]) => change(this.#state, "cursor", id, row));
  }
  #cursor(id) {
    return this.#cursors.get(id) ?? this.#state.row("cursor", id) ?? { id, last: {} };
  }
  /** Every allocation removes its address from this list, so all entries are free. */
  #retained(id) {
    const { retained = [] } = this.#cursor(id);
    return retained.filter(
      ({ releasedAtMs }) => Math.abs(this.#atMs - releasedAtMs) < RETENTION_MS
    );
  }
  #setRetained(id, retained) {
    const { last } = this.#cursor(id);
    this.#cursors.set(id, { id, last, ...retained.length > 0 && { retained } });
  }
  #stacksReserving(address) {
    return [...this.#state.stacksReserving(address)].filter(
      (name) => isDeployLockHeld(this.#state.row("stack", name)?.turn, this.#atMs)
    );
  }
  /** A service yields its former VIP to a reservation of its own stack, but not to that of another. */
  #findRetained(network, family, owner) {
    const entry = this.#retained(network.id).findLast(
      ({ address, serviceName }) => serviceName === owner.name && address.includes(":") === (family === 6) && !this.#stacksReserving(address).some((stack) => stack === owner.stack)
    );
    return entry && this.#validate(network, entry.address);
  }
  /** The network may have been recreated with other subnets, ranges or reserved addresses. */
  #findFormer(network, family, former) {
    const found = findAllocatable(network, family, former.map(withoutPrefix));
    if (found === void 0) return void 0;
    const { subnet, address } = found;
    const isTaken = this.#state.addressesOn(network.id).has(address) || this.#allocated.get(network.id).has(address) || parsedSubnet(subnet).reserved.has(address) || this.#stacksReserving(address).length > 0;
    return isTaken ? void 0 : found;
  }
  #allocate(network, { subnet, address }) {
    this.#allocated.set(network.id, address);
    if (this.#cursor(network.id).retained !== void 0)
      this.#setRetained(
        network.id,
        this.#retained(network.id).filter((one) => one.address !== address)
      );
    return `${address}/${parsedSubnet(subnet).cidr.prefix}`;
  }
  #validate(network, text2) {
    const parsed2 = parseNumericAddress(text2);
    if (parsed2 === void 0) throw invalid(`invalid address ${text2}`);
    const address = formatNumericAddress(parsed2);
    const subnet = subnetOf(network.subnets, address);
    if (subnet === void 0)
      throw invalid(`address ${address} is not in a subnet of network ${network.spec.name}`);
    const reservedFor = parsedSubnet(subnet).reserved.get(address);
    if (reservedFor !== void 0)
      throw invalid(`address ${address} is ${reservedFor} of network ${network.spec.name}`);
    const user = this.#state.addressesOn(network.id).get(address);
    if (user !== void 0) {
      const attachment = this.#state.row("attachment", user);
      if (attachment !== void 0 && isGatewayAttachment(attachment))
        throw invalid(
          `address ${address} is already in use by the route gateway on node ${attachment.name}`
        );
      const service = this.#state.row("service", user);
      const name = attachment?.name ?? service?.spec.name ?? "";
      const what = service === void 0 ? "task" : "service";
      throw invalid(`address ${address} is already in use by ${what} ${user} (${name})`);
    }
    return { subnet, address };
  }
  #findFree(network, family) {
    const [stored, planned] = [
      this.#state.addressesOn(network.id),
      this.#allocated.get(network.id)
    ];
    const isUsed = (address) => stored.has(address) || planned.has(address);
    const isReserved = (address) => this.#stacksReserving(address).length > 0 || this.#state.isPinnedAddress(network.spec.name, address);
    const retained = new Set(this.#retained(network.id).map(({ address }) => address));
    const found = this.#advance(
      network,
      family,
      (one) => isUsed(one) || retained.has(one) || isReserved(one)
    ) ?? findAllocatable(
      network,
      family,
      [...retained].filter((one) => !isReserved(one))
    ) ?? this.#advance(network, family, isUsed);
    if (found !== void 0) return found;
    throw exhausted(
      `IPv${family} address`,
      writeReason("noAddress", { family, network: network.spec.name })
    );
  }
  /** Moves the cursor to the next address that is not excluded. */
  #advance(network, family, isExcluded) {
    const cursor = this.#cursor(network.id);
    for (const subnet of network.subnets) {
      if (parsedSubnet(subnet).cidr.family !== family) continue;
      const address = nextFreeAddress(subnet, { has: isExcluded }, cursor.last[subnet.subnet]);
      if (address === void 0) continue;
      this.#cursors.set(network.id, {
        ...cursor,
        last: { ...cursor.last, [subnet.subnet]: address }
      });
      return { subnet, address };
    }
    return void 0;
  }
};
function findAllocatable(network, family, addresses) {
  for (const address of addresses) {
    const parsed2 = parseNumericAddress(address);
    const subnet = subnetOf(network.subnets, address);
    if (parsed2?.family !== family || subnet === void 0) continue;
    const { lowest, highest } = parsedSubnet(subnet);
    if (parsed2.value >= lowest && parsed2.value <= highest) return { subnet, address };
  }
  return void 0;
}

// src/model/updates/switchover.ts
var SWITCHOVER_LEVEL = 12;
var switchoverSchema = object({
  /** The predecessor, and its node. */
  from: taskIdSchema,
  nodeId: nodeIdSchema,
  order: _enum(["stop-first", "start-first"]),
  /**
   * `prepare`: the predecessor keeps running. `switch`: it gives way. `cancel`: the leader withdraws that order, which
   * the node obeys only if the successor has not started.
   */
  stage: _enum(["prepare", "switch", "cancel"]),
  /** The successor has failed the switchover if it ends before it has been running for this long. */
  monitorMs: number2(),
  /** Present if such a failure restores the predecessor. It says whether the user chose that, or it is a default. */
  rollback: _enum(["explicit", "default"]).exactOptional()
});
var isSuspended = ({ state, suspensions = 0 }) => suspensions > 0 && state === "accepted";
var findReplacedInPlace = ({
  nodeId,
  switchover
}) => switchover?.order === "stop-first" && switchover.nodeId === nodeId ? switchover.from : void 0;

// src/model/devices.ts
var NONE2 = { paths: [], cdiNames: [], names: [] };
var requests = /* @__PURE__ */ new WeakMap();
function readDevices({ container: { labels } }) {
  if (labels?.["shoal.devices"] === void 0 && labels?.["shoal.gpus"] === void 0) return NONE2;
  const known = requests.get(labels);
  if (known !== void 0) return known;
  const { paths, cdiNames } = readLabel("shoal.devices", labels) ?? NONE2;
  const units = readLabel("shoal.gpus", labels);
  const kind2 = readLabel("shoal.gpus.kind", labels);
  const names = [...paths.map(({ source }) => source), ...cdiNames, ...units === 0 ? [] : [kind2]];
  const request = { paths, cdiNames, names, ...units !== 0 && { reserved: { kind: kind2, units } } };
  requests.set(labels, request);
  return request;
}

// src/model/updates/outdated.ts
function isSame(a, b2) {
  if (a === b2) return true;
  if (typeof a !== "object" || typeof b2 !== "object" || a === null || b2 === null) return false;
  if (Array.isArray(a) !== Array.isArray(b2)) return false;
  const keys = /* @__PURE__ */ new Set([...Object.keys(a), ...Object.keys(b2)]);
  for (const key of keys)
    if (!isSame(a[key], b2[key]))
      return false;
  return true;
}

// src/model/data-identity.ts
var IDENTITY_LEVEL = 9;
var INTENT_LEVEL = 10;
var compareVersions = (a, b2) => a.generation - b2.generation || a.starts - b2.starts;
var toVersion = ({ id, generation, starts }) => ({ id, generation, starts });

// src/model/exposure.ts
var toDroppedKey = (nodeId) => `dropped ${nodeId}`;

// src/base/printable.ts
var UNPRINTABLE = /[\p{Cc}\p{Zl}\p{Zp}\p{Bidi_Control}]/gu;
function printable(text2) {
  return text2.replace(UNPRINTABLE, (character) => {
    const hex2 = character.charCodeAt(0).toString(16);
    return hex2.length <= 2 ? `\\x${hex2.padStart(2, "0")}` : `\\u${hex2.padStart(4, "0")}`;
  });
}
function printableJson(value, indent = 2) {
  return (JSON.stringify(value, null, indent) ?? "null").replace(
    UNPRINTABLE,
    (character) => character === "\n" ? character : `\\u${character.charCodeAt(0).toString(16).padStart(4, "0")}`
  );
}

// src/model/history.ts
var RECORD_LEVEL = 9;

// src/model/requested-mac.ts
function findMacProblem(mac2) {
  if (!/^[0-9a-f][02468ace](?::[0-9a-f]{2}){5}$/.test(mac2) || mac2 === "00:00:00:00:00:00")
    return "give a unicast MAC address, such as 52:54:00:12:34:56";
  if (mac2.startsWith("02:42:") || mac2.startsWith("02:53:"))
    return "MAC addresses that start with 02:42 or 02:53 are reserved: choose another";
  return void 0;
}

// src/model/run-spans.ts
var SPANS_LEVEL = 9;
var SPANS_MAX = 16;
var hasRun = (spans = [], dueMs) => spans.some(([fromMs, toMs]) => fromMs <= dueMs && dueMs <= toMs);
function addSpan(spans, [fromMs, toMs]) {
  const touched2 = spans.filter(([from, to]) => from <= toMs && to >= fromMs).flat();
  const all = [
    ...spans.filter(([, to]) => to < fromMs),
    [Math.min(fromMs, ...touched2), Math.max(toMs, ...touched2)],
    ...spans.filter(([from]) => from > toMs)
  ];
  return all.length <= SPANS_MAX ? all : addSpan(all, findLeastGap(all, toMs));
}
function findLeastGap(spans, atMs) {
  const weigh = ([fromMs, toMs]) => (toMs - fromMs) / Math.max(atMs - fromMs, toMs - atMs);
  return spans.slice(1).map(([toMs], i) => [spans[i][1], toMs]).reduce((a, b2) => weigh(b2) < weigh(a) ? b2 : a);
}
var cutSpans = (spans, endMs) => spans.filter(([fromMs]) => fromMs <= endMs).map(([fromMs, toMs]) => [fromMs, Math.min(toMs, endMs)]);

// src/model/data-values.ts
var CLAIMS_MAX = 256;

// src/model/host-image.ts
var HOST_IMAGE = /^(?:docker\.io\/)?(?:library\/)?host(?:[:@].*)?$/;
var isHostImage = (image) => HOST_IMAGE.test(image);

// src/base/template/value.ts
var TemplateError = class extends Error {
};
var isComposite = (value) => typeof value === "object" && value !== null;
function dataText(value, escaped = printable(value)) {
  return escaped === value ? value : { kind: "named", value, text: escaped, json: value };
}
var keyText = ({ hasRawKeys }, key) => hasRawKeys ? key : dataText(key);
var templateList = (items) => ({
  kind: "list",
  items,
  json: items.map(jsonOf)
});
var jsonOf = (value) => isComposite(value) ? value.json : value ?? null;
var scalarOf = (value) => isComposite(value) && value.kind === "named" ? value.value : value;
function isTrue(value) {
  if (!isComposite(value)) return Boolean(value);
  if (value.kind === "named") return Boolean(value.value);
  if (value.kind === "list") return value.items.length > 0;
  return value.kind === "struct" || value.entries.size > 0;
}
function show(value, withNames = false, leaf = showLeaf) {
  if (!isComposite(value) || value.kind === "named") return leaf(value);
  const inner = (item) => show(item, withNames, leaf);
  if (value.kind === "list") return `[${value.items.map(inner).join(" ")}]`;
  const isMap = value.kind === "map";
  const entries = [...value.entries].map(
    ([key, item]) => isMap || withNames ? `${inner(keyText(value, key))}:${inner(item)}` : inner(item)
  );
  return isMap ? `map[${entries.join(" ")}]` : `{${entries.join(" ")}}`;
}
function showLeaf(value) {
  if (isComposite(value) && value.kind === "named") return value.text;
  return String(value ?? "<nil>");
}
function describeValue(value) {
  const scalar = scalarOf(value);
  if (isComposite(scalar)) return `a ${scalar.kind}`;
  return scalar === void 0 || scalar === null ? "nil" : `a ${typeof scalar}`;
}
function templateText(value) {
  if (typeof scalarOf(value) === "string") return show(value);
  throw new TemplateError(`a string is needed, not ${describeValue(value)}`);
}
function asCount(value) {
  const count = scalarOf(value);
  if (typeof count === "number" && Number.isInteger(count) && count >= 0) return count;
  const given = typeof count === "number" ? count : describeValue(value);
  throw new TemplateError(`a whole number from 0 is needed, not ${given}`);
}
var CHARS_MAX = 64 << 20;
function checkLength(chars) {
  if (chars > CHARS_MAX)
    throw new TemplateError(`it handles more than ${CHARS_MAX >> 20} Mi characters`);
}

// src/base/nearest-word.ts
var WORD_CHARS_MAX = 64;
var normalize = (word) => word.toLowerCase().replaceAll(/[^a-z0-9]/g, "");
function nearestWord(word, known) {
  if (word.length > WORD_CHARS_MAX) return void 0;
  const wanted = normalize(word);
  const [nearest] = known.map((candidate) => ({ candidate, edits: editDistance(wanted, normalize(candidate)) })).sort(
    (a, b2) => a.edits - b2.edits || +isSlipOf(word, b2.candidate) - +isSlipOf(word, a.candidate)
  );
  return nearest && nearest.edits <= Math.ceil(wanted.length / 3) ? nearest.candidate : void 0;
}
function isSlipOf(word, known) {
  if (word.length > WORD_CHARS_MAX) return false;
  const [a, b2] = [normalize(word), normalize(known)];
  const sorted = (text2) => [...text2].sort().join("");
  return editDistance(a, b2) <= 1 || sorted(a) === sorted(b2);
}
function editDistance(a, b2) {
  let above = Array.from({ length: b2.length + 1 }, (_2, j2) => j2);
  for (let i = 0; i < a.length; i++) {
    const row = [i + 1];
    for (let j2 = 0; j2 < b2.length; j2++) {
      const replaced = (above[j2] ?? 0) + (a[i] === b2[j2] ? 0 : 1);
      row.push(Math.min(replaced, (above[j2 + 1] ?? 0) + 1, (row[j2] ?? 0) + 1));
    }
    above = row;
  }
  return above[b2.length] ?? 0;
}

// src/base/template/printf.ts
var VERB = /%([-+# 0]{0,5})(\*|\d{0,7})(?:\.(\*|\d{0,7}))?(.?)/gsu;
var RADIXES = { d: 10, b: 2, o: 8, x: 16, X: 16 };
var QUOTED = { "\n": "n", "\r": "r", "	": "t" };
function printf(format, args, check = checkLength) {
  let used = 0;
  let chars = 0;
  const size = (digits) => digits === "*" ? Math.trunc(Number(scalarOf(args[used++]))) || 0 : Number(digits);
  const text2 = format.replace(VERB, (_2, flags, width, precision, letter) => {
    if (letter === "%") return "%";
    if (letter === "") return "%!(NOVERB)";
    const verb = {
      letter,
      flags,
      width: size(width),
      precision: precision === void 0 ? void 0 : Math.max(0, size(precision))
    };
    if (used >= args.length) return `%!${letter}(MISSING)`;
    const value = args[used++];
    const isBytes = isComposite(value) && value.kind === "list" && value.text !== void 0;
    return show(isBytes && "sqxX".includes(letter) ? value.text : value, flags === "+", (leaf) => {
      check(chars + Math.abs(verb.width) + (verb.precision ?? 0));
      const part = pad(formatLeaf(leaf, verb) ?? `%!${letter}(${withType(leaf)})`, verb);
      chars += part.length;
      return part;
    });
  });
  const extra = args.slice(used);
  return extra.length === 0 ? text2 : `${text2}%!(EXTRA ${extra.map(withType).join(", ")})`;
}
function withType(value) {
  const types = { string: "string", boolean: "bool", number: "int" };
  const type = types[typeof scalarOf(value)];
  return type === void 0 ? show(value) : `${type}=${show(value)}`;
}
function formatLeaf(value, verb) {
  const { letter, precision } = verb;
  const scalar = scalarOf(value);
  const isText = typeof scalar === "string" || isComposite(value);
  if (letter === "v" || letter === "s") {
    if (isText) return precision === void 0 ? show(value) : cut(show(value), precision);
    return letter === "v" ? show(value) : void 0;
  }
  if (letter === "q" && isText) return quote2(typeof scalar === "string" ? scalar : show(value));
  if (typeof scalar === "number") return formatNumber(scalar, verb);
  if (typeof scalar === "string" && "xX".includes(letter))
    return inCase(Buffer.from(scalar).toString("hex"), letter);
  return typeof scalar === "boolean" && letter === "t" ? String(scalar) : void 0;
}
var cut = (text2, count) => [...text2.slice(0, 2 * count)].slice(0, count).join("");
var inCase = (text2, letter) => letter < "a" ? text2.toUpperCase() : text2;
var quote2 = (text2) => `"${printable(text2.replace(/["\\\n\r\t]/g, (character) => `\\${QUOTED[character] ?? character}`))}"`;
function formatNumber(number3, { letter, flags, precision }) {
  const sign = number3 < 0 ? "-" : /[+ ]/.exec(flags)?.[0] ?? "";
  const size = Math.abs(number3);
  const decimals = Math.min(precision ?? 6, 100);
  if (letter === "f" || letter === "F") return sign + size.toFixed(decimals);
  if (letter === "e" || letter === "E")
    return sign + inCase(size.toExponential(decimals).replace(/([+-])(\d)$/, "$10$2"), letter);
  if (letter === "g") return sign + Number(precision ? size.toPrecision(decimals) : size);
  if (!Number.isInteger(number3)) return void 0;
  if (letter === "c" && size <= 1114111) return printable(String.fromCodePoint(size));
  const radix = RADIXES[letter];
  if (radix === void 0) return void 0;
  const prefix = flags.includes("#") && radix !== 10 ? `0${letter === "o" ? "" : letter}` : "";
  return sign + prefix + inCase(size.toString(radix), letter).padStart(precision ?? 0, "0");
}
function pad(text2, { flags, width }) {
  const count = width === 0 ? 0 : Math.abs(width) - [...text2.slice(0, 2 * Math.abs(width))].length;
  if (count <= 0) return text2;
  if (flags.includes("-") || width < 0) return text2 + " ".repeat(count);
  if (!flags.includes("0")) return " ".repeat(count) + text2;
  return text2.replace(/^[+-]?/, (sign) => sign + "0".repeat(count));
}

// src/base/template/functions.ts
var LIST_ITEMS_MAX = 1 << 20;
var taking = (argumentsMin, argumentsMax, call) => ({ argumentsMin, argumentsMax, call });
var fixed = (call) => taking(call.length, call.length, call);
var atLeast = (count, call) => taking(count, Infinity, call);
function isEqual(left, right) {
  const [a, b2] = [scalarOf(left) ?? null, scalarOf(right) ?? null];
  if (a === null || b2 === null || typeof a === typeof b2 && !isComposite(a)) return a === b2;
  throw incomparable(a, b2);
}
function isLess(left, right) {
  const [a, b2] = [scalarOf(left), scalarOf(right)];
  if (typeof a === "number" && typeof b2 === "number") return a < b2;
  if (typeof a === "string" && typeof b2 === "string") return a < b2;
  throw incomparable(a, b2);
}
var incomparable = (a, b2) => new TemplateError(`${describeValue(a)} cannot be compared with ${describeValue(b2)}`);
function itemsOf(value) {
  if (isComposite(value) && value.kind === "list") return value.items;
  throw new TemplateError(`a list is needed, not ${describeValue(value)}`);
}
function lengthOf(value) {
  const scalar = scalarOf(value);
  if (typeof scalar === "string") return Buffer.byteLength(scalar);
  return isComposite(value) && "entries" in value ? value.entries.size : itemsOf(value).length;
}
function index(value, key) {
  if (isComposite(value) && "entries" in value) {
    const name = scalarOf(key);
    return value.entries.get(typeof name === "string" ? name : templateText(key)) ?? "";
  }
  const items = itemsOf(value);
  if (asCount(key) < items.length) return items[asCount(key)];
  throw new TemplateError(`a list of ${items.length} has no index ${show(key)}`);
}
function slice(value, ...bounds) {
  const whole = typeof scalarOf(value) === "string" ? templateText(value) : itemsOf(value);
  const [start = 0, end = whole.length] = bounds.map(asCount);
  if (start > end || end > whole.length)
    throw new TemplateError(`a length of ${whole.length} has no slice from ${start} to ${end}`);
  return typeof whole === "string" ? whole.slice(start, end) : templateList(whole.slice(start, end));
}
function print(...args) {
  const isText = (at2) => at2 < 0 || typeof scalarOf(args[at2]) === "string";
  return args.map((value, at2) => (isText(at2) || isText(at2 - 1) ? "" : " ") + show(value)).join("");
}
function split(text2, separator) {
  const parts = templateText(text2).split(templateText(separator), LIST_ITEMS_MAX + 1);
  if (parts.length <= LIST_ITEMS_MAX) return templateList(parts);
  throw new TemplateError(`the result has more than ${LIST_ITEMS_MAX} parts`);
}
function join(list, separator) {
  checkLength(itemsOf(list).length * templateText(separator).length);
  return itemsOf(list).map(templateText).join(templateText(separator));
}
function pad2(text2, before, after) {
  checkLength(asCount(before) + asCount(after));
  return templateText(text2) && " ".repeat(asCount(before)) + templateText(text2) + " ".repeat(asCount(after));
}
var escaping = (pattern, replace) => atLeast(0, (...args) => {
  const text2 = print(...args);
  checkLength(9 * text2.length);
  return text2.replace(pattern, replace);
});
var hex = (code, digits) => code.toString(16).toUpperCase().padStart(digits, "0");
var ENTITIES = { "&": "amp", "<": "lt", ">": "gt" };
var GO_FUNCTIONS = {
  // The executor stops at the argument that decides these two, so that one is the last.
  and: atLeast(1, (...args) => args.at(-1)),
  or: atLeast(1, (...args) => args.at(-1)),
  not: fixed((value) => !isTrue(value)),
  eq: atLeast(2, (first, ...others) => others.some((other) => isEqual(first, other))),
  ne: fixed((a, b2) => !isEqual(a, b2)),
  lt: fixed(isLess),
  le: fixed((a, b2) => !isLess(b2, a)),
  gt: fixed((a, b2) => isLess(b2, a)),
  ge: fixed((a, b2) => !isLess(a, b2)),
  len: fixed(lengthOf),
  index: atLeast(1, (value, ...keys) => keys.reduce(index, value)),
  slice: taking(1, 3, slice),
  print: atLeast(0, print),
  println: atLeast(0, (...args) => `${args.map((value) => show(value)).join(" ")}
`),
  printf: atLeast(1, (format, ...args) => printf(templateText(format), args)),
  html: escaping(/[&<>"']/g, (c) => `&${ENTITIES[c] ?? `#${c.charCodeAt(0)}`};`),
  js: escaping(
    /[\\'"<>&=\p{Cc}]/gu,
    (c) => `\\'"`.includes(c) ? `\\${c}` : `\\u${hex(c.charCodeAt(0), 4)}`
  ),
  urlquery: escaping(
    /[^\w.~-]/gu,
    (c) => c === " " ? "+" : [...Buffer.from(c)].map((byte) => `%${hex(byte, 2)}`).join("")
  )
};
var OF_ROWS = {
  json: fixed((value) => printableJson(jsonOf(value), 0)),
  split: fixed(split),
  join: fixed(join),
  title: fixed(
    (text2) => templateText(text2).replace(new RegExp("(?<![\\p{L}\\p{N}_])\\p{L}", "gu"), (c) => c.toUpperCase())
  ),
  lower: fixed((text2) => templateText(text2).toLowerCase()),
  upper: fixed((text2) => templateText(text2).toUpperCase()),
  truncate: fixed((text2, count) => templateText(text2).slice(0, asCount(count)))
};
var FUNCTIONS = new Map(
  Object.entries({ ...GO_FUNCTIONS, pad: fixed(pad2), ...OF_ROWS })
);
var HEADER_FUNCTIONS = new Map([
  ...FUNCTIONS,
  ...Object.keys(OF_ROWS).map((name) => [name, atLeast(1, (value) => value)])
]);

// src/base/template/dialect.ts
var STEPS_MAX = 1e7;
function createFormatDialect() {
  let steps = 0;
  let chars = 0;
  const budget = {
    spendSteps(count) {
      steps += count;
      if (steps > STEPS_MAX) throw new TemplateError(`it takes more than ${STEPS_MAX} steps`);
    },
    spendChars(count) {
      chars += count;
      checkLength(chars);
    }
  };
  return { functions: FUNCTIONS, budget, sourceCharsMax: 1 << 16 };
}

// src/base/template/parse.ts
var DEPTH_MAX = 100;
var GO_TOKENS = {
  space: /[ \t\r\n]+/y,
  trim: /-[ \t\r\n]/y,
  close: /\}\}|(?<=[ \t\r\n])-\}\}[ \t\r\n]*/y,
  comment: /\/\*.*?\*\//sy
};
var LENIENT_TOKENS = {
  space: /\s+/y,
  trim: /-\s/y,
  close: /\}\}|(?<=\s)-\}\}\s*/y,
  comment: /\s*\/\*.*?\*\/(?=(?:\s+-?)?\}\})/sy
};
var WORD = /[\p{L}_][\p{L}\p{N}_]*/uy;
var FIELD2 = /\.[\p{L}_][\p{L}\p{N}_]*/uy;
var VARIABLE = /\$[\p{L}\p{N}_]*/uy;
var DECLARATION = /(\$[\p{L}\p{N}_]*)\s*(?:,\s*(\$[\p{L}\p{N}_]*)\s*)?(:?=)/uy;
var NUMBER = /[+-]?(?:0[xob][\da-f]+|(?:\d[\d_]*(?:\.\d*)?|\.\d+)(?:e[+-]?\d+)?)/iy;
var QUOTED2 = /"(?:[^"\\\n]|\\.)*"|'(?:[^'\\\n]|\\.)+'|`[^`]*`/y;
var ESCAPE = /\\(x[\da-fA-F]{2}|u[\da-fA-F]{4}|U[\da-fA-F]{8}|[0-7]{3}|.)/g;
var ESCAPED = new Map([...`abfnrtv\\'"`].map((c, at2) => [c, `\x07\b\f
\r	\v\\'"`[at2]]));
var CONSTANTS = /* @__PURE__ */ new Map([
  ["true", true],
  ["false", false],
  ["nil", null]
]);
var TemplateSyntaxError = class extends TemplateError {
  /** Where the invalid action begins in the source. */
  offset;
  constructor(message, offset) {
    super(message);
    this.offset = offset;
  }
};
function parseTemplate(source, dialect) {
  const parser = new Parser3(source, dialect);
  try {
    if (source.length > dialect.sourceCharsMax)
      throw new TemplateError(`it is longer than ${dialect.sourceCharsMax} characters`);
    const { nodes, ending } = parser.nodes();
    if (ending !== void 0)
      throw new TemplateError(
        `{{${ending}}} has no if, with or range: remove it, or add the opening action`
      );
    return nodes;
  } catch (error2) {
    throw error2 instanceof TemplateError ? new TemplateSyntaxError(error2.message, parser.actionOffset) : error2;
  }
}
var Parser3 = class {
  #source;
  #dialect;
  #tokens;
  /** The variables of each enclosing branch. */
  #scopes = [/* @__PURE__ */ new Set(["$"])];
  #at = 0;
  #depth = 0;
  #loops = 0;
  actionOffset = 0;
  constructor(source, dialect) {
    this.#source = source;
    this.#dialect = dialect;
    this.#tokens = dialect.isLenient ? LENIENT_TOKENS : GO_TOKENS;
  }
  /** Reads up to the end of the source, or up to and including the keyword of an `else` or `end`. */
  nodes() {
    const nodes = [];
    for (; ; ) {
      const open2 = this.#source.indexOf("{{", this.#at);
      const text2 = this.#source.slice(this.#at, open2 < 0 ? void 0 : open2);
      if (open2 < 0) return { nodes: [...nodes, { kind: "text", text: text2 }] };
      this.actionOffset = open2;
      this.#at = open2 + 2;
      const shown = this.#take(this.#tokens.trim) ? text2.trimEnd() : text2;
      if (shown !== "") nodes.push({ kind: "text", text: shown });
      if (this.#take(this.#tokens.comment)) {
        this.#close();
        continue;
      }
      const word = this.#keyword(/(?:if|with|range|else|end|break|continue)\b/y);
      if (word === "else" || word === "end") return { nodes, ending: word };
      nodes.push(this.#action(word));
    }
  }
  #action(word) {
    if (word === "if" || word === "with" || word === "range") return this.#branch(word);
    const isJump = word === "break" || word === "continue";
    if (isJump && this.#loops === 0) throw new TemplateError(`{{${word}}} is outside a range`);
    const node2 = isJump ? { kind: word } : { kind: "action", pipeline: this.#pipeline() };
    this.#close();
    return node2;
  }
  #branch(kind2) {
    this.#enter();
    this.#scopes.push(/* @__PURE__ */ new Set());
    const pipeline = this.#pipeline(kind2 === "range");
    this.#close();
    const loops = kind2 === "range" ? 1 : 0;
    this.#loops += loops;
    const first = this.nodes();
    this.#loops -= loops;
    const chained = first.ending === "else" ? this.#keyword(/(?:if|with)\b/y) : void 0;
    let otherwise = [];
    if (chained !== void 0) otherwise = [this.#action(chained)];
    else {
      if (first.ending === "else") this.#close();
      const last = first.ending === "else" ? this.nodes() : { ...first, nodes: [] };
      if (last.ending !== "end") throw new TemplateError(`{{${kind2}}} has no {{end}}`);
      this.#close();
      otherwise = last.nodes;
    }
    this.#scopes.pop();
    this.#depth -= 1;
    return { kind: kind2, pipeline, body: first.nodes, otherwise };
  }
  #pipeline(isRange = false) {
    this.#take(this.#tokens.space);
    const [, first, second, operator] = this.#take(DECLARATION) ?? [];
    if (second !== void 0 && !isRange)
      throw new TemplateError("only range sets two variables: declare a single variable here");
    const variables = [first, second].filter((name) => name !== void 0);
    const commands = [this.#command()];
    while (this.#take(/\|/y)) commands.push(this.#command());
    const declares = operator === ":=";
    if (declares) for (const name of variables) this.#scopes.at(-1)?.add(name);
    for (const name of variables) this.#checkVariable(name);
    return { offset: this.actionOffset, variables, declares, commands };
  }
  #command() {
    this.#take(this.#tokens.space);
    const operands = [this.#operand()];
    while (this.#take(this.#tokens.space) && !this.#take(/(?=[|)]|-?\}\}|$)/y))
      operands.push(this.#operand());
    return operands;
  }
  #operand() {
    if (this.#take(/\(/y)) {
      this.#enter();
      const pipeline = this.#pipeline();
      if (!this.#take(/\)/y)) throw this.#unexpected("')'");
      this.#depth -= 1;
      return { kind: "group", pipeline, fields: this.#fields() };
    }
    const literal2 = this.#take(QUOTED2)?.[0] ?? this.#take(NUMBER)?.[0];
    if (literal2 !== void 0)
      return { kind: "literal", value: readLiteral(literal2, this.#dialect.isLenient), fields: [] };
    const variable = this.#take(VARIABLE)?.[0];
    if (variable !== void 0) this.#checkVariable(variable);
    const fields = this.#fields();
    if (variable !== void 0 || fields.length > 0 || this.#take(/\./y))
      return { kind: "variable", name: variable ?? ".", fields };
    const name = this.#take(WORD)?.[0];
    if (name === void 0) throw this.#unexpected("a value");
    if (CONSTANTS.has(name)) return { kind: "literal", value: CONSTANTS.get(name), fields };
    if (this.#dialect.functions.has(name)) return { kind: "function", name, fields };
    throw new TemplateError(
      `there is no function '${name}': a field begins with a dot, and the functions are ${[...this.#dialect.functions.keys()].join(", ")}`
    );
  }
  #fields() {
    const fields = [];
    for (let field = this.#take(FIELD2); field; field = this.#take(FIELD2))
      fields.push(field[0].slice(1));
    return fields;
  }
  #checkVariable(name) {
    if (!this.#scopes.some((scope) => scope.has(name)))
      throw new TemplateError(
        `${name} is not declared: declare the variable with := before using it`
      );
  }
  #enter() {
    this.#depth += 1;
    if (this.#depth > DEPTH_MAX)
      throw new TemplateError(`it is nested more than ${DEPTH_MAX} levels deep`);
  }
  #keyword(pattern) {
    this.#take(this.#tokens.space);
    return this.#take(pattern)?.[0];
  }
  #close() {
    this.#take(this.#tokens.space);
    if (!this.#take(this.#tokens.close)) throw this.#unexpected("'}}'");
  }
  #unexpected(wanted) {
    const rest2 = this.#source.slice(this.#at, this.#at + 20);
    return new TemplateError(`${wanted} is missing ${rest2 ? `before '${rest2}'` : "at the end"}`);
  }
  #take(pattern) {
    pattern.lastIndex = this.#at;
    const found = pattern.exec(this.#source);
    this.#at += found?.[0].length ?? 0;
    return found;
  }
};
function readLiteral(literal2, isLenient = false) {
  const body = literal2.slice(1, -1);
  if (literal2[0] === "`") return body;
  if (literal2[0] === '"') return readEscapes(body, isLenient);
  const number3 = literal2[0] === "'" ? readCharacter(body) : readNumber(literal2);
  if (Number.isFinite(number3)) return number3;
  throw new TemplateError(`${literal2} is not a number or character: a string needs double quotes`);
}
function readCharacter(body) {
  const [character, other] = readEscapes(body);
  return other === void 0 ? character?.codePointAt(0) ?? Number.NaN : Number.NaN;
}
function readNumber(literal2) {
  const digits = literal2.replace(/^[+-]|_/g, "").replace(/^0(?=\d+$)/, "0o");
  return (literal2[0] === "-" ? -1 : 1) * Number(digits);
}
function readEscapes(body, isLenient = false) {
  return body.replace(ESCAPE, (whole, code) => {
    if (isLenient && code === "/") return code;
    const point = /^\d{3}/.test(code) ? Number.parseInt(code, 8) : Number.parseInt(code.slice(1), 16);
    const character = point <= 1114111 ? String.fromCodePoint(point) : ESCAPED.get(code);
    if (character === void 0) throw new TemplateError(`${whole} is not a valid escape sequence`);
    return character;
  });
}

// src/base/template/execute.ts
var Template = class {
  #nodes;
  #dialect;
  #functions;
  #offset = 0;
  #loops = 0;
  #variables = [];
  #output = "";
  /** @throws TemplateError */
  constructor(source, dialect = createFormatDialect()) {
    this.#dialect = dialect;
    this.#functions = dialect.functions;
    this.#nodes = parseTemplate(source, dialect);
  }
  /** @throws TemplateError */
  run(data, functions = this.#dialect.functions) {
    this.#loops = 0;
    this.#functions = functions;
    this.#variables = [{ name: "$", value: data }];
    this.#output = "";
    this.#runNodes(this.#nodes, data);
    return this.#output;
  }
  /** Returns what the last run wrote, also if it failed. */
  get output() {
    return this.#output;
  }
  /** Returns the source position of the action that ran last. */
  get offset() {
    return this.#offset;
  }
  #runNodes(nodes, dot) {
    const outerVariables = this.#variables.length;
    let jump;
    this.#step();
    for (const node2 of nodes) {
      jump = this.#runNode(node2, dot);
      if (jump !== void 0) break;
    }
    this.#variables.length = outerVariables;
    return jump;
  }
  #runNode(node2, dot) {
    if ("body" in node2) {
      const outerVariables = this.#variables.length;
      const jump = this.#runBranch(node2, dot);
      this.#variables.length = outerVariables;
      return jump;
    }
    if (node2.kind === "text") this.#write(node2.text, this.#loops > 0);
    else if (node2.kind === "action") {
      const value = this.#evaluate(node2.pipeline, dot);
      if (node2.pipeline.variables.length === 0)
        this.#write(value === void 0 ? "<no value>" : show(value), true);
    } else return node2.kind;
    return void 0;
  }
  #runBranch({ kind: kind2, pipeline, body, otherwise }, dot) {
    const value = this.#evaluate(pipeline, dot);
    if (!isTrue(value)) return this.#runNodes(otherwise, dot);
    if (kind2 !== "range") return this.#runNodes(body, kind2 === "with" ? value : dot);
    const variables = pipeline.variables.map((name) => this.#variable(name));
    const [itemVariable, keyVariable] = variables.reverse();
    this.#loops += 1;
    for (const [key, item] of iterate(value)) {
      if (typeof key !== "number") this.#charge(key);
      if (itemVariable) itemVariable.value = item;
      if (keyVariable) keyVariable.value = key;
      if (this.#runNodes(body, item) === "break") break;
    }
    this.#loops -= 1;
    return void 0;
  }
  #evaluate({ offset, variables, declares, commands }, dot) {
    this.#offset = offset;
    let piped = [];
    for (const [first, ...operands] of commands) piped = [this.#call(first, operands, piped, dot)];
    const [value] = piped;
    for (const name of variables)
      if (declares) this.#variables.push({ name, value });
      else this.#variable(name).value = value;
    return value;
  }
  #call(first, operands, piped, dot) {
    this.#step();
    const name = first.kind === "function" ? first.name : void 0;
    const args = [];
    for (const operand of operands) {
      const value2 = this.#call(operand, [], [], dot);
      if (name === (isTrue(value2) ? "or" : "and")) return value2;
      args.push(value2);
    }
    args.push(...piped);
    if (name !== void 0) return this.#callFunction(name, args);
    let value = dot;
    if (first.kind === "literal") value = first.value;
    else if (first.kind === "group") value = this.#evaluate(first.pipeline, dot);
    else if (first.name !== ".") value = this.#variable(first.name).value;
    if (first.fields.length === 0 && args.length > 0)
      throw new TemplateError(`${describeValue(value)} is not a function, but has arguments`);
    const { readPath: readPath2 } = this.#dialect;
    if (readPath2 !== void 0 && args.length === 0) {
      for (const field of first.fields) this.#step(1 + (field.length >> 8));
      return readPath2(value, first.fields);
    }
    for (const [at2, field] of first.fields.entries()) {
      const given = at2 === first.fields.length - 1 ? args : [];
      this.#step();
      for (const arg of given) this.#charge(arg);
      value = readField(value, field, given);
    }
    return value;
  }
  #callFunction(name, args) {
    const { argumentsMin, argumentsMax, call } = this.#functions.get(name);
    try {
      if (args.length < argumentsMin || args.length > argumentsMax)
        throw new TemplateError(`too ${args.length < argumentsMin ? "few" : "many"} arguments`);
      const isLookup = ["index", "len", "and", "or", "not"].includes(name);
      for (const arg of args) if (!isLookup || typeof scalarOf(arg) === "string") this.#charge(arg);
      const result = call(...args);
      if (!isLookup) this.#charge(result);
      return result;
    } catch (error2) {
      throw error2 instanceof TemplateError ? new TemplateError(`${name}: ${error2.message}`) : error2;
    }
  }
  #variable(name) {
    const at2 = this.#variables.findLastIndex((variable) => variable.name === name);
    this.#step(Math.floor((this.#variables.length - at2) * (1 + (name.length >> 6)) / 16));
    const found = this.#variables[at2];
    if (found === void 0)
      throw new TemplateError(
        `${name} is not declared: declare the variable with := before using it`
      );
    return found;
  }
  #write(text2, isInserted) {
    if (isInserted) this.#dialect.budget.spendInserted?.(text2.length);
    this.#step();
    this.#charge(text2);
    this.#output += text2;
  }
  #charge(value) {
    this.#dialect.budget.spendChars(show(value).length);
  }
  #step(count = 1) {
    this.#dialect.budget.spendSteps(count);
  }
};
function* iterate(value) {
  if (isComposite(value) && value.kind === "list") yield* value.items.entries();
  else if (isComposite(value) && value.kind === "map")
    for (const [key, item] of value.entries) yield [keyText(value, key), item];
  else if (typeof value === "number") for (let at2 = 0; at2 < asCount(value); at2++) yield [at2, at2];
  else
    throw new TemplateError(`range needs a list, a map or a number, not ${describeValue(value)}`);
}
function readField(value, name, args) {
  if (value === void 0) return void 0;
  if (value === null)
    throw new TemplateError(`.${name} is read from a value that is not set: test that with 'if'`);
  const methods = isComposite(value) && value.methods || {};
  if (Object.hasOwn(methods, name)) return methods[name]?.(...args);
  const fields = isComposite(value) && "entries" in value ? value : void 0;
  if (fields?.kind === "map" || fields?.entries.has(name)) {
    if (args.length > 0) throw new TemplateError(`.${name} is a field, but has arguments`);
    return fields.entries.get(name);
  }
  const known = [...fields?.entries.keys() ?? [], ...Object.keys(methods)];
  if (known.length === 0) throw new TemplateError(`${describeValue(value)} has no field .${name}`);
  const nearest = nearestWord(name, known);
  throw new TemplateError(
    `there is no field .${name}: use ${nearest ? `.${nearest}` : `one of .${known.join(", .")}`}`
  );
}

// src/model/template-dialect.ts
var INSERTED_CHARS_MAX = 2 << 20;
var ARGUMENTS_MAX = 1024;
var SLOW_FUNCTIONS = ["printf", "html", "js", "urlquery"];
var RedactableError = class extends Error {
  describe;
  constructor(describe3) {
    super("a template cannot be expanded");
    this.describe = describe3;
  }
};
var ExpansionBudget = class {
  #steps;
  #chars;
  #inserted = INSERTED_CHARS_MAX;
  constructor(steps = 1e5, chars = 4 * INSERTED_CHARS_MAX) {
    this.#steps = steps;
    this.#chars = chars;
  }
  /** Adds enough to run a source once, so that its length alone never exhausts the budget. */
  grant(source) {
    this.#steps += source.length;
    this.#chars += source.length;
  }
  spendSteps(count) {
    this.#steps -= count;
    if (this.#steps < 0) throw new RedactableError(() => "templates take too many steps");
  }
  checkChars(count) {
    if (count > this.#chars) throw new RedactableError(() => "templates process too much text");
  }
  spendChars(count) {
    this.checkChars(count);
    this.#chars -= count;
  }
  spendInserted(count) {
    this.#inserted -= count;
    if (this.#inserted < 0)
      throw new RedactableError(
        () => `templates insert more than ${INSERTED_CHARS_MAX} characters`
      );
  }
};
function templateMap(record2) {
  const entries = new Map(Object.entries(record2).sort(([a], [b2]) => a < b2 ? -1 : 1));
  return { kind: "map", entries, json: null, hasRawKeys: true };
}
function expandTemplate(source, context, { isPublic = false, budget = new ExpansionBudget(), lookups = {} } = {}) {
  if (!source.includes("{{")) return source;
  budget.grant(source);
  const functions = createFunctions(budget, lookups);
  let template;
  try {
    template = new Template(source, {
      functions,
      budget,
      sourceCharsMax: Infinity,
      isLenient: true,
      readPath
    });
    return template.run(context);
  } catch (error2) {
    const offset = error2 instanceof TemplateSyntaxError ? error2.offset : template?.offset;
    const hidden = `(hidden, line ${source.slice(0, offset).split("\n").length})`;
    if (error2 instanceof RedactableError)
      throw new Error(error2.describe((part) => isPublic ? part : hidden));
    if (isPublic || !(error2 instanceof TemplateError)) throw error2;
    throw new Error(
      `${template ? "invalid argument" : "syntax error or unknown function"} ${hidden}`
    );
  }
}
function createFunctions(budget, lookups) {
  const functions = /* @__PURE__ */ new Map();
  const add = (name, argumentsMin, argumentsMax, run) => {
    const metered = (...args) => {
      for (const arg of args) budget.spendSteps(show(arg).length >> 2);
      return run(...args);
    };
    functions.set(name, {
      argumentsMin,
      argumentsMax,
      call: SLOW_FUNCTIONS.includes(name) ? metered : run
    });
  };
  for (const [name, { argumentsMin, argumentsMax, call }] of Object.entries(GO_FUNCTIONS))
    add(name, argumentsMin, Math.min(argumentsMax, ARGUMENTS_MAX), call);
  add(
    "printf",
    1,
    ARGUMENTS_MAX,
    (format, ...args) => printf(templateText(format), args, (chars) => budget.checkChars(chars))
  );
  add("join", 1, ARGUMENTS_MAX, (separator, ...parts) => {
    budget.checkChars(parts.length * templateText(separator).length);
    return parts.map(templateText).join(templateText(separator));
  });
  for (const [name, lookup] of Object.entries(lookups))
    add(name, 1, 1, (key) => lookup(templateText(key)));
  return functions;
}
function readPath(start, fields) {
  let value = start;
  for (const [at2, name] of fields.entries()) {
    value = isComposite(value) && value.kind === "map" ? value.entries.get(name) : void 0;
    if (value !== void 0) continue;
    if (fields[at2 - 1] === "Labels") return "";
    throw new RedactableError((quote3) => `unknown field ${quote3(`.${fields.join(".")}`)}`);
  }
  return value;
}

// src/base/json.ts
function parseJson(text2) {
  try {
    return JSON.parse(text2);
  } catch {
    return void 0;
  }
}

// src/model/template-level.ts
var COMMENT_OR_FIELDS = /^(?:\/\*.*\*\/|(?:\.[A-Za-z_]\w*)+)$/s;
var LOOKUP = /^(?:index\s+(?:\.[A-Za-z_]\w*)+|secret|config|env)\s+/;
function isBasicAction(action) {
  const body = action.replace(/^-\s/, "").replace(/\s-$/, "").trim();
  const literal2 = body.replace(LOOKUP, "");
  return COMMENT_OR_FIELDS.test(body) || /^`[^`]*`$/.test(literal2) || typeof parseJson(literal2) === "string";
}
function usesFullSyntax(source) {
  for (let open2 = source.indexOf("{{"); open2 >= 0; ) {
    const close = source.indexOf("}}", open2 + 2);
    if (close < 0 || !isBasicAction(source.slice(open2 + 2, close))) return true;
    open2 = source.indexOf("{{", close + 2);
  }
  return false;
}

// src/model/templates.ts
var VARYING = {
  kind: "named",
  json: null,
  get value() {
    throw new TemplateError("the value depends on the task");
  },
  get text() {
    throw new TemplateError("the value depends on the task");
  }
};
var REPLICA_BUDGET = { steps: 1e3, chars: 16 << 10 };
function expandForReplica(source, { name, labels }, slot) {
  if (!source.includes("{{")) return source;
  const isFull = usesFullSyntax(source);
  const context = templateMap({
    Service: templateMap({
      Name: name,
      Labels: templateMap(labels),
      ...isFull && { ID: VARYING }
    }),
    Task: templateMap({ Slot: `${slot}`, ...isFull && { ID: VARYING, Name: VARYING } }),
    ...isFull && { Node: VARYING }
  });
  const budget = isFull ? new ExpansionBudget(REPLICA_BUDGET.steps, REPLICA_BUDGET.chars) : new ExpansionBudget();
  return attempt(() => expandTemplate(source, context, { budget })) ?? source;
}

// src/model/pins.ts
var PINS_LEVEL = 7;
var SHARERS_PER_SERVICE_MAX = 256;
var SYSTEM_PATHS = [
  ...["/etc/localtime", "/etc/timezone", "/etc/hostname", "/etc/machine-id", "/etc/os-release"],
  ...["/dev/", "/proc/", "/sys/", "/run/udev/", "/run/dbus/", "/lib/modules/"],
  ...["/etc/ssl/certs/ca-certificates.crt", "/usr/share/zoneinfo/"]
];
var NETWORK_FILE_SYSTEMS = ["nfs", "nfs4", "cifs", "smb3", "ceph", "glusterfs"];
function isEverywhere(source, driver = "", fileSystem = "") {
  return (driver || "local") !== "local" || NETWORK_FILE_SYSTEMS.includes(fileSystem) || source === "/" || SYSTEM_PATHS.some(
    (path) => path === source || path.endsWith("/") && `${source}/`.startsWith(path)
  );
}
function holdsLocalData({ type, source = "", readOnly, volume }) {
  const fileSystem = volume?.driver?.options?.["type"];
  if (source === "" || isEverywhere(source, volume?.driver?.name, fileSystem)) return false;
  if (type === "volume") return fileSystem !== "tmpfs";
  return type === "bind" && readOnly !== true && !source.endsWith(".sock");
}
function listDataMounts({ name, labels, task }, slot) {
  return (task.container.mounts ?? []).filter(holdsLocalData).map((mount) => {
    const { source = "" } = mount;
    return {
      ...mount,
      source: expandForReplica(source, { name, labels }, slot)
    };
  });
}
function listData(mounting, slot) {
  return [...new Set(listDataMounts(mounting, slot).map(({ source }) => source))].sort();
}
var listWrites = (mounting, slot) => listDataMounts(mounting, slot).flatMap(({ source, readOnly }) => readOnly ? [] : source);
var asDirectory = (path) => path.endsWith("/") ? path : `${path}/`;
function overlap(a, b2) {
  if (b2 === void 0) return false;
  const [first = "", second = ""] = [a, b2].map(asDirectory);
  return first.startsWith(second) || second.startsWith(first);
}
var toMounting = (task) => ({
  name: task.serviceName,
  labels: task.serviceLabels,
  task: task.spec
});
var chooseVolumeRuntime = ({ task }) => isHostImage(task.container.image) ? "host" : "engine";
function listIdentified(mounting, slot) {
  const runtime = chooseVolumeRuntime(mounting);
  const mounts = listDataMounts(mounting, slot).filter(
    ({ type, source, volume }) => type === "volume" && isVolumeName(source) && Object.keys(volume?.driver?.options ?? {}).length === 0
  );
  const byName = new Map(mounts.toReversed().map(({ source, target }) => [source, target]));
  return [...byName].slice(0, CLAIMS_MAX).map(([name, target]) => ({ name, runtime, target }));
}
var isClaimOf = (claim3, { name, runtime }) => claim3.name === name && (claim3.runtime ?? runtime) === (runtime ?? claim3.runtime);
var isVolumeName = (text2) => /^[a-zA-Z0-9][a-zA-Z0-9_.-]{0,254}$/.test(text2);
function isPinned(spec, pins) {
  if (spec.mode.kind.startsWith("global")) return false;
  const wanted = readLabel("shoal.volumes", spec.labels);
  if (wanted !== void 0) return wanted === "pinned";
  return pins !== void 0 && (spec.task.container.mounts ?? []).some(holdsLocalData);
}
var findPin = (row, slot) => row?.pins.find((pin) => pin.slot === slot);

// src/model/shared-storage.ts
var SHARES_LEVEL = 12;

// src/model/swarm-model.ts
var NODE_LEFT_MESSAGE = "the node left the swarm";
var hasNodeLeft = (node2) => node2.state === "down" && (node2.hasLeft ?? node2.stateMessage === "the node left the swarm");
var INGRESS_KEY = "ingress";
var DEFAULT_CLUSTER_CA = { forceRotate: 0, externalCas: [] };
var DEFAULT_CLUSTER_SPEC = {
  name: "default",
  labels: {},
  taskHistoryRetentionLimit: 5,
  raft: {
    snapshotInterval: 1e4,
    keepOldSnapshots: 0,
    logEntriesForSlowFollowers: 500,
    electionTick: 10,
    heartbeatTick: 1
  },
  dispatcherHeartbeatMs: 5e3,
  nodeCertExpiryMs: 90 * 864e5,
  ca: DEFAULT_CLUSTER_CA,
  autolock: false
};

// src/model/trust.ts
var TRUST_LEVEL = 11;
var isLegacy = ({ description }) => levelOf(description) < TRUST_LEVEL;
function listTrustObstacles(nodes, isEnforced) {
  return [...nodes].filter((node2) => !hasNodeLeft(node2)).filter((node2) => isLegacy(node2) || !isEnforced && node2.state !== "ready");
}

// src/model/update-config.ts
var DOCKER_UPDATE = {
  parallelism: 1,
  delayMs: 0,
  failureAction: "pause",
  monitorMs: 5e3,
  maxFailureRatio: 0,
  order: "stop-first"
};
var isRolledOut = ({ standings, updateStatus }) => standings?.isRolledOut === true || updateStatus?.state.endsWith("completed") === true;
var hasRollbackTarget = ({ previousSpec, standings }) => previousSpec !== void 0 && standings?.previous !== "failed";
var hasHostName = ({ labels }) => labels["shoal.http.host"] !== void 0;
var START_FIRST_LEVEL = 9;
var KEPT_ORDER_LEVEL = 10;
function resolveUpdate(spec, kind2 = "update", { isPinned: isPinned2, defaultsToStopFirst } = {}) {
  const isSite = hasHostName(spec);
  const startsFirst = isSite && !defaultsToStopFirst && !hasExclusiveUse(spec);
  const isMember = readLabel("shoal.cluster", spec.labels) !== void 0;
  return {
    ...DOCKER_UPDATE,
    ...isMember && !hasOwnCheck(spec) && { monitorMs: UNCHECKED_MONITOR_MS },
    // A user who forbids two versions at once in an update does not want them in its rollback either.
    ...isSite && {
      order: spec.update?.order ?? (startsFirst ? "start-first" : "stop-first")
    },
    ...isSite && kind2 === "update" && { failureAction: "rollback" },
    ...spec[kind2],
    // Two tasks would write to the same files. A global service needs no pins, but has that risk too.
    ...(isPinned2 || readLabel("shoal.volumes", spec.labels) === "pinned") && {
      order: "stop-first"
    },
    // A member never runs twice, and the first one that fails ends the update.
    ...isMember && { order: "stop-first", maxFailureRatio: 0 },
    ...isMember && spec[kind2]?.failureAction === "continue" && { failureAction: "pause" }
  };
}
var hasOwnCheck = ({ task, labels }) => (task.container.health?.test?.[0] ?? "NONE") !== "NONE" || "shoal.check" in labels;
function hasExclusiveUse(spec) {
  const { container, resources } = spec.task;
  return hasWritableVolume(container) || readDevices(spec.task).names.length > 0 || readLabel("shoal.privileged", container.labels ?? {}) || (resources?.reservations?.generic ?? []).length > 0 || (spec.endpoint?.ports ?? []).some(({ publishMode }) => publishMode === "host") || usesHostNetwork({ networks: listNetworks(spec) });
}
var hasWritableVolume = ({ mounts = [] }) => mounts.some(isSharedAndWritable);
var isSharedAndWritable = ({ type, source = "", readOnly }) => type !== "tmpfs" && source !== "" && readOnly !== true;

// src/model/older-texts.ts
var OLDER_TIMEOUT_TEXT = "not ready after {seconds} s: {lack}; it listens on {ports}: {remedy}";
var isOlderTimeoutText = (text2) => readSentence(OLDER_TIMEOUT_TEXT, text2) !== void 0;

// src/control/store/core/typed-facts.ts
var byId = (a, b2) => compareText(a.id, b2.id);
var isOlderTimeout = (finding) => isOlderTimeoutText(finding?.evidence ?? "");
function addTypedFacts(state) {
  const nodes = [...state.rows("node")].filter((node2) => node2.state === "down").sort(byId).map((node2) => change(state, "node", node2.id, { ...node2, hasLeft: hasNodeLeft(node2) }));
  const services = [...state.rows("service")].sort(byId).flatMap((row) => {
    const status = row.updateStatus;
    if (!status?.verdict?.finding || !isOlderTimeout(status.verdict.finding)) return [];
    const finding = { ...status.verdict.finding, taskCauses: ["notReady"] };
    const updateStatus = { ...status, verdict: { ...status.verdict, finding } };
    return change(state, "service", row.id, { ...row, updateStatus });
  });
  return [...nodes, ...services];
}

// src/control/store/core/level.ts
function clusterLevel(state) {
  return levelOf(state.row("cluster", ONLY_ROW));
}
function levelObstacles(state, level) {
  if (clusterLevel(state) >= level) return [];
  return managersOf(state).flatMap(({ description, state: nodeState }) => {
    const { hostname, engineVersion } = description;
    if (levelOf(description) < level)
      return `manager ${hostname} runs ${engineVersion}, which supports level ${levelOf(description)}: upgrade it`;
    return nodeState === "ready" ? [] : `manager ${hostname} is ${nodeState}: start or demote it`;
  });
}
function managersOf(state) {
  return [...state.rows("node")].filter(
    ({ spec, manager }) => spec.role === "manager" || manager !== void 0
  );
}
function nextLevel(state) {
  const level = clusterLevel(state) + 1;
  const skips = level === START_FIRST_LEVEL && levelObstacles(state, KEPT_ORDER_LEVEL).length === 0;
  return skips ? KEPT_ORDER_LEVEL : level;
}
function raiseLevel(state, { level }) {
  const cluster = clusterOf(state);
  if (!(level > levelOf(cluster))) return { id: cluster.id, changes: [] };
  for (const { description } of managersOf(state)) checkManagerLevel(description, level);
  const skips = levelOf(cluster) < START_FIRST_LEVEL && level >= KEPT_ORDER_LEVEL;
  return {
    id: cluster.id,
    changes: [
      change(state, "cluster", ONLY_ROW, { ...cluster, featureLevel: level }),
      ...skips ? keepUpdateOrders(state) : [],
      ...levelOf(cluster) < SWITCHOVER_LEVEL && level >= SWITCHOVER_LEVEL ? addTypedFacts(state) : []
    ]
  };
}
function keepUpdateOrders(state) {
  return [...state.rows("service")].filter(
    ({ spec, previousSpec = spec, pendingDelete }) => !pendingDelete && [spec, previousSpec].some(hasHostName)
  ).sort((a, b2) => compareText(a.id, b2.id)).map((row) => change(state, "service", row.id, { ...row, defaultsToStopFirst: true }));
}
function checkManagerLevel(node2, level) {
  if (levelOf(node2) < level)
    throw precondition(
      `node ${node2.hostname} supports feature level ${levelOf(node2)}, and managers of this swarm need level ${level}: upgrade it first`
    );
}

// src/control/store/core/limits.ts
var TASKS_MAX = 65536;
var ATTACHMENTS_PER_NODE_MAX = 4096;
var SPEC_CHARS_MAX = 65536;
function checkSpecSize(spec, message, charsMax = SPEC_CHARS_MAX) {
  if (JSON.stringify(spec).length > charsMax) throw invalid(message);
}

// src/model/image-reference.ts
var TAG = /^[\w][\w.-]{0,127}$/;
var DIGEST = /^[a-zA-Z][a-zA-Z0-9]*(?:[-_+.][a-zA-Z][a-zA-Z0-9]*)*:[0-9a-fA-F]{32,}$/;
var DOMAIN_LABEL = /^[a-zA-Z0-9](?:[a-zA-Z0-9-]*[a-zA-Z0-9])?$/;
var PATH_COMPONENT = /^[a-z0-9]+(?:(?:[.]|_|__|-+)[a-z0-9]+)*$/;
var IMAGE_ID = /^[0-9a-f]{64}$/;
var NAME_CHARS_MAX = 255;
function isImageReference(text2) {
  const [named = "", digest, ...rest2] = text2.split("@");
  if (rest2.length > 0 || digest !== void 0 && !DIGEST.test(digest)) return false;
  if (IMAGE_ID.test(named)) return false;
  const slash = named.lastIndexOf("/");
  const colon = named.indexOf(":", slash + 1);
  const tag = colon === -1 ? void 0 : named.slice(colon + 1);
  if (tag !== void 0 && !TAG.test(tag)) return false;
  const name = colon === -1 ? named : named.slice(0, colon);
  return name.length <= NAME_CHARS_MAX && isName(name.split("/"));
}
function isName(parts) {
  const [first = "", ...rest2] = parts;
  const hasDomain = rest2.length > 0 && (/[.:A-Z]/.test(first) || first === "localhost" || first.startsWith("["));
  if (hasDomain && !isDomain(first)) return false;
  return (hasDomain ? rest2 : parts).every((part) => PATH_COMPONENT.test(part));
}
function isDomain(text2) {
  const match = /^(\[[0-9a-fA-F:]+\]|[^:[\]]+)(?::\d+)?$/.exec(text2);
  const host = match?.[1];
  if (host === void 0) return false;
  return host.startsWith("[") || host.split(".").every((label) => DOMAIN_LABEL.test(label));
}

// src/control/store/core/service-spec.ts
var SPEC_CHARS_MAX2 = 262144;
var NAME3 = /^[a-zA-Z0-9](?:[-_]*[A-Za-z0-9])*$/;
var NAME_CHARS_MAX2 = 63;
var NANO_CPUS_MIN = 1e6;
var MEMORY_BYTES_MIN = 4 * 1024 * 1024;
var HEALTH_MS_MIN = 1;
var NETWORKS_MAX = 64;
function checkStoredSpec(spec) {
  checkSpecSize(
    spec,
    "the description of the service is too large: use fewer or shorter labels",
    SPEC_CHARS_MAX2
  );
  checkName(spec.name);
  checkTask(spec.task);
  checkMode(spec.mode);
  if (isJob(spec.mode)) {
    if (spec.update !== void 0) throw invalid("Jobs may not have an update config");
  } else {
    checkUpdate(spec.update);
    checkUpdate(spec.rollback);
  }
  checkEndpoint(spec.endpoint);
  if (networksOf(spec).length > NETWORKS_MAX)
    throw invalid(`a service has at most ${NETWORKS_MAX} networks`);
}
function isJob(mode) {
  return mode.kind === "replicated-job" || mode.kind === "global-job";
}
function networksOf(spec) {
  const seen = /* @__PURE__ */ new Set();
  return listNetworks(spec).filter(({ target }) => !seen.has(target) && seen.add(target));
}
function checkName(name) {
  if (name === "") throw invalid("meta: name must be provided");
  if (!NAME3.test(name)) throw invalid("name must be valid as a DNS name component");
  if (name.length > NAME_CHARS_MAX2)
    throw invalid(`name must be ${NAME_CHARS_MAX2} characters or fewer`);
}
function checkTask({ resources, restart, container }) {
  checkResources(resources?.limits);
  checkResources(resources?.reservations);
  if ((restart?.delayMs ?? 0) < 0) throw invalid("TaskSpec: restart-delay cannot be negative");
  if ((restart?.windowMs ?? 0) < 0) throw invalid("TaskSpec: restart-window cannot be negative");
  checkReferences("secret", container.secrets ?? []);
  checkReferences("config", container.configs ?? []);
  checkContainer(container);
}
function checkResources(resources) {
  const { nanoCpus = 0, memoryBytes = 0 } = resources ?? {};
  if (nanoCpus !== 0 && nanoCpus < NANO_CPUS_MIN)
    throw invalid(`invalid cpu value ${nanoCpus / 1e9}: Must be at least ${NANO_CPUS_MIN / 1e9}`);
  if (memoryBytes !== 0 && memoryBytes < MEMORY_BYTES_MIN)
    throw invalid(`invalid memory value ${memoryBytes}: Must be at least 4MiB`);
}
function checkReferences(kind2, references) {
  const names = /* @__PURE__ */ new Map();
  for (const reference of references) {
    const id = "secretId" in reference ? reference.secretId : reference.configId;
    const name = "secretId" in reference ? reference.secretName : reference.configName;
    if (id === "" || name === "") throw invalid(`malformed ${kind2} reference`);
    const { file } = reference;
    if (file === void 0) {
      if ("runtime" in reference && reference.runtime === true) continue;
      throw invalid(`malformed ${kind2} reference, no target provided`);
    }
    if (file.name === "")
      throw invalid(`malformed file ${kind2} reference, invalid target file name provided`);
    const other = names.get(file.name);
    if (other !== void 0)
      throw invalid(
        `${kind2} references '${other}' and '${name}' have a conflicting target: '${file.name}'`
      );
    names.set(file.name, name);
  }
}
function checkContainer({ image, mounts = [], health }) {
  if (image === "") throw invalid("ContainerSpec: image reference must be provided");
  if (!isImageReference(image))
    throw invalid(`ContainerSpec: ${JSON.stringify(image)} is not a valid repository/tag`);
  const targets = /* @__PURE__ */ new Set();
  for (const { target } of mounts) {
    if (targets.has(target)) throw invalid(`ContainerSpec: duplicate mount point: ${target}`);
    targets.add(target);
  }
  if (health !== void 0) checkHealth(health);
}
function checkHealth(health) {
  const durations = [
    ["Interval", health.intervalMs],
    ["Timeout", health.timeoutMs],
    ["StartPeriod", health.startPeriodMs],
    ["StartInterval", health.startIntervalMs]
  ];
  for (const [name, ms = 0] of durations)
    if (ms !== 0 && ms < HEALTH_MS_MIN)
      throw invalid(`ContainerSpec: ${name} in HealthConfig cannot be less than 1ms`);
  if ((health.retries ?? 0) < 0)
    throw invalid("ContainerSpec: Retries in HealthConfig cannot be negative");
}
function checkMode(mode) {
  const checkCount = (count, negative) => {
    if (!(count >= 0)) throw invalid(negative);
    if (!Number.isInteger(count) || count > TASKS_MAX)
      throw invalid(`a service has at most ${TASKS_MAX} tasks`);
  };
  if (mode.kind === "replicated")
    checkCount(mode.replicas, "Number of replicas must be non-negative");
  if (mode.kind !== "replicated-job") return;
  checkCount(mode.maxConcurrent, "Maximum concurrent jobs must not be negative");
  checkCount(mode.totalCompletions, "Total completed jobs must not be negative");
}
function checkUpdate(update) {
  if (update === void 0) return;
  if ((update.delayMs ?? 0) < 0) throw invalid("TaskSpec: update-delay cannot be negative");
  if ((update.monitorMs ?? 0) < 0) throw invalid("TaskSpec: update-monitor cannot be negative");
  const ratio = update.maxFailureRatio ?? 0;
  if (!(ratio >= 0 && ratio <= 1))
    throw invalid("TaskSpec: update-maxfailureratio cannot be less than 0 or bigger than 1");
}
function checkEndpoint(endpoint) {
  const seen = /* @__PURE__ */ new Set();
  for (const port2 of endpoint?.ports ?? []) {
    if (endpoint?.mode === "dnsrr" && port2.publishMode === "ingress")
      throw invalid("EndpointSpec: port published with ingress mode can't be used with dnsrr mode");
    const { publishedPort = 0, targetPort, protocol } = port2;
    if (!isPort(targetPort) || targetPort === 0 || !isPort(publishedPort))
      throw invalid(`invalid port ${publishedPort}:${targetPort}: ports are from 1 to 65535`);
    if (publishedPort === 0) continue;
    const key = `${protocol}/${publishedPort}`;
    if (seen.has(key)) throw invalid("EndpointSpec: duplicate published ports provided");
    seen.add(key);
  }
}
function isPort(value) {
  return Number.isInteger(value) && value >= 0 && value <= 65535;
}

// src/control/store/core/sites.ts
function siteOf(state, spec) {
  if (spec === void 0 || clusterLevel(state) < SITES_LEVEL) return void 0;
  return readLabel("shoal.site", spec.labels);
}
function hasConstraintOf(site, { task }) {
  const wanted = parseConstraint(constraintOfSite(site));
  const constraints = parsePlacement(task.placement);
  if (typeof wanted === "string" || typeof constraints === "string") return false;
  const fold = (value) => wanted.pattern ? value : foldSiteValue(value);
  return constraints.some(
    ({ key, isEqual: isEqual2, isSoft, value }) => key === wanted.key && isEqual2 && !isSoft && fold(value) === fold(wanted.value)
  );
}
function checkSite(state, spec, before) {
  const site = siteOf(state, spec);
  if (site === void 0 || hasConstraintOf(site, spec)) return;
  const isStored = before !== void 0 && before.labels["shoal.site"] === spec.labels["shoal.site"];
  if (isStored && !hasConstraintOf(site, before)) return;
  throw invalid(
    `label shoal.site=${formatSite(site)} needs the constraint '${constraintOfSite(site)}': add it, or remove the label`
  );
}
function sumOnOneNode(amounts) {
  const byKey = /* @__PURE__ */ new Map();
  for (const [site, amount] of amounts) {
    const sums = entryOf(byKey, site?.key ?? "", () => /* @__PURE__ */ new Map());
    addCount(sums, foldSiteValue(site?.value ?? ""), amount);
  }
  return sumOf([...byKey.values()], (sums) => Math.max(0, ...sums.values()));
}

// src/control/store/core/capacity.ts
var REPLICATED_CHARS_MAX = 128 << 20;
var SPARE_TASKS = 16;
var TASK_ROWS_MAX = 4 * TASKS_MAX;
function checkCapacity(state, spec, before) {
  if (clusterLevel(state) < 4) return;
  const grows = (measure) => measure(spec) > (before === void 0 ? 0 : measure(before.spec));
  const isCounted = (row) => row && row.pendingDelete !== true;
  const others = () => [...state.rows("service")].filter((row) => row !== before && isCounted(row));
  const ownReplicas = before && isCounted(before) ? countReplicas(before.spec) : 0;
  if (grows(countSctpPorts))
    throw invalid(
      'SCTP ports cannot be published: use tcp or udp, or attach the service to the network "host"'
    );
  if (grows(countReplicas)) checkReplicas(spec, state.replicas - ownReplicas);
  if (replicatedChars(spec) > REPLICATED_CHARS_MAX && grows(replicatedChars))
    throw invalid(
      `${countReplicas(spec)} replicas of this spec take more than ${REPLICATED_CHARS_MAX >> 20} MiB: use fewer replicas, or move its environment and labels to a config`
    );
  const movesPorts = countIngressPorts(spec) > 0 && !isSame(siteOf(state, spec), siteOf(state, before?.spec));
  if (grows(countIngressPorts) || grows(countHostPorts) || movesPorts)
    checkPorts(state, spec, others());
}
function checkReplicas(spec, taken) {
  if (taken + countReplicas(spec) > TASKS_MAX)
    throw exhausted(
      "task",
      `a swarm has at most ${TASKS_MAX} replicas, and other services have ${taken}: ask for at most ${Math.max(0, TASKS_MAX - taken)}, or scale them down`
    );
}
function checkPorts(state, spec, others) {
  const hostPorts = /* @__PURE__ */ new Map();
  let hostPortsMax = countHostPorts(spec);
  for (const other of others) {
    const count = countHostPorts(other.spec);
    for (const { nodeId, status } of state.pick(
      "task",
      count > 0 ? state.tasksOfService(other.id) : []
    ))
      if (nodeId !== void 0 && !isTerminal(status.state))
        hostPortsMax = Math.max(hostPortsMax, addCount(hostPorts, nodeId, count));
  }
  const specs = [...others.map((other) => other.spec), spec];
  const total = sumOnOneNode(specs.map((one) => [siteOf(state, one), countIngressPorts(one)])) + hostPortsMax;
  if (total > PUBLISHED_PORTS_MAX)
    throw exhausted(
      "port",
      `a node opens at most ${PUBLISHED_PORTS_MAX} published ports, and this service would make it ${total}: publish fewer, or attach the service to the network "host"`
    );
}
var servicesMaxOf = (state) => clusterLevel(state) < 8 ? 4096 : 8192;
function checkRoomForService(state) {
  const countMax = servicesMaxOf(state);
  if (state.size("service") >= countMax)
    throw exhausted("service", `the swarm has ${countMax} services, and no room for more`);
}
function isTaskTableFull(state) {
  return state.size("task") >= TASKS_MAX;
}
function checkRoomForTask(state, { id, spec }) {
  if (!isTaskTableFull(state)) return;
  const slots = spec.mode.kind.startsWith("global") ? state.size("node") : countReplicas(spec);
  const isWithinShare = state.tasksOfService(id).size < 2 * slots + SPARE_TASKS;
  if (clusterLevel(state) < 4 || !isWithinShare || state.size("task") >= TASK_ROWS_MAX)
    throw exhausted("task", `the swarm has ${TASKS_MAX} tasks, and no room for more`);
}
function replicatedChars(spec) {
  return countReplicas(spec) * JSON.stringify([spec.task, spec.labels, spec.endpoint]).length;
}
function portsOf(spec) {
  const { ports: ports2 = [] } = spec.endpoint ?? {};
  if (ports2.length === 0 || !usesHostNetwork({ networks: networksOf(spec) })) return ports2;
  return ports2.filter(({ publishMode }) => publishMode === "ingress");
}
var countPorts = (isCounted) => (spec) => portsOf(spec).filter(isCounted).length;
var countIngressPorts = countPorts(({ publishMode }) => publishMode === "ingress");
var countHostPorts = countPorts(({ publishMode }) => publishMode === "host");
var countSctpPorts = countPorts(({ protocol }) => protocol === "sctp");

// src/model/task-predicates.ts
var isWanted = ({ desiredState }) => !isTerminal(desiredState) || desiredState === "complete";
var isSteady = ({
  status,
  desiredState
}) => status.state === "running" && desiredState === "running";
var isFailedState = (state) => state === "failed" || state === "rejected";

// src/control/store/core/derived-id.ts
var ID_CHARS = 25;
function derivedId(text2) {
  let value = 0n;
  for (const word of hash(text2)) value = value << 32n | BigInt(word >>> 0);
  return value.toString(36).padStart(ID_CHARS, "0");
}
function hash(text2) {
  let [a, b2, c, d] = [1779033703, 3144134277, 1013904242, 2773480762];
  for (let i = 0; i < text2.length; i++) {
    const unit = text2.charCodeAt(i);
    a = b2 ^ Math.imul(a ^ unit, 597399067);
    b2 = c ^ Math.imul(b2 ^ unit, 2869860233);
    c = d ^ Math.imul(c ^ unit, 951274213);
    d = a ^ Math.imul(d ^ unit, 2716044179);
  }
  a = Math.imul(c ^ a >>> 18, 597399067);
  b2 = Math.imul(d ^ b2 >>> 22, 2869860233);
  c = Math.imul(a ^ c >>> 17, 951274213);
  d = Math.imul(b2 ^ d >>> 19, 2716044179);
  a ^= b2 ^ c ^ d;
  return [a, b2 ^ a, c ^ a, d ^ a];
}

// src/control/store/core/pinned-addresses.ts
var PINNED_ADDRESSES_LEVEL = 11;
function listTaskAddresses(state, task) {
  return task.networks.flatMap(({ networkId, addresses }) => {
    const spec = state.row("network", networkId)?.spec;
    if (spec === void 0 || spec.ingress) return [];
    return addresses.map((address) => ({ network: spec.name, address }));
  });
}
function listFormerAddresses(state, { serviceName, slot }, { spec }) {
  const { addresses = [] } = findPin(state.row("pin", serviceName), slot) ?? {};
  return addresses.filter(({ network }) => network === spec.name).map(({ address }) => address);
}
function findInheritedEndpoint(state, task, network) {
  if (network.spec.ingress || !findPin(state.row("pin", task.serviceName), task.slot))
    return void 0;
  return state.row("task", findReplacedInPlace(task) ?? "")?.networks.find(
    ({ networkId, attachmentId }) => networkId === network.id && state.row("attachment", attachmentId) !== void 0
  );
}
function listFormerSubnets(state, name) {
  const [own2, others] = [/* @__PURE__ */ new Set(), /* @__PURE__ */ new Set()];
  for (const { pins } of state.rows("pin"))
    for (const { network, address } of pins.flatMap((pin) => pin.addresses ?? []))
      (network === name ? own2 : others).add(formatCidr(networkOf(cidrOf(address))));
  return { own: [...own2].sort().map(cidrOf), others: [...others].sort().map(cidrOf) };
}

// src/control/store/core/task-attachments.ts
var TASK_KEY = "task:";
function isReservedKey(key) {
  return key === INGRESS_KEY || key.startsWith(TASK_KEY);
}
function taskIdOfKey(key) {
  return key.startsWith(TASK_KEY) ? key.split(":")[1] : void 0;
}
function ingressOf(state) {
  for (const network of state.rows("network")) if (network.spec.ingress) return network;
  return void 0;
}
function attachTask(state, task, nodeId, atMs) {
  const targets = networksOf(specOf(state, task)).filter(
    ({ target }) => !PREDEFINED_NETWORKS.has(target)
  );
  const wanted = targets.map(({ target, aliases = [] }) => ({
    network: existing(state, "network", target),
    aliases
  }));
  if (task.ports.some(({ publishMode }) => publishMode === "ingress")) {
    const ingress = ingressOf(state);
    if (ingress === void 0)
      throw refuse(
        { code: "SWARM_NOT_FOUND", kind: "network", ref: "ingress" },
        "there is no ingress network"
      );
    wanted.unshift({ network: ingress, aliases: [] });
  }
  if (state.attachmentsOf(nodeId).size + wanted.length > ATTACHMENTS_PER_NODE_MAX)
    throw exhausted("attachment", `node ${nodeId} has ${ATTACHMENTS_PER_NODE_MAX} attachments`);
  const plan = new AddressPlan(state, atMs);
  const name = taskName({ ...task, nodeId });
  const rows = wanted.map(
    ({ network, aliases }) => newAttachment(state, plan, network, {
      key: `${TASK_KEY}${task.id}:${network.id}`,
      nodeId,
      name,
      aliases,
      atMs,
      former: listFormerAddresses(state, task, network),
      inherited: findInheritedEndpoint(state, task, network)
    })
  );
  return {
    networks: rows.map(({ id, networkId, addresses, mac: mac2, aliases }) => ({
      networkId,
      attachmentId: id,
      addresses,
      mac: mac2,
      aliases
    })),
    changes: [...rows.map((row) => change(state, "attachment", row.id, row)), ...plan.changes()]
  };
}
function specOf(state, { spec, serviceId }) {
  const networks = state.row("service", serviceId)?.spec.networks;
  return { task: spec, ...networks && { networks } };
}
function newAttachment(state, plan, network, request) {
  const { atMs, former, inherited, ...rest2 } = request;
  const addresses = inherited?.addresses ?? plan.endpoint(network, [], former);
  return {
    id: derivedId(`${request.nodeId}/${request.key}/${network.id}`),
    ...newMeta(state, atMs),
    ...rest2,
    networkId: network.id,
    addresses,
    mac: inherited?.mac ?? plan.mac(network, addresses)
  };
}
function detachTask(state, { networks }) {
  const ids = networks.map(({ attachmentId }) => attachmentId);
  return state.pick("attachment", ids).map(({ id }) => change(state, "attachment", id, void 0));
}

// src/control/store/core/grant-terms.ts
var taskOf = (state, { key }) => state.row("task", taskIdOfKey(key) ?? "");

// src/control/store/core/pin-claims.ts
var FORMER_COPIES_MAX = 8;
var listMounted = (task) => listIdentified(toMounting(task), task.slot);
function withClaims(pin, changed) {
  const kept = (pin.claims ?? []).filter((old) => !changed.some((one) => isClaimOf(old, one)));
  const isDisplaced = ({ target }) => changed.some((one) => one.target === target);
  const others = kept.map((old) => isDisplaced(old) ? retire(old) : old);
  return { ...pin, claims: [...others, ...changed].slice(-CLAIMS_MAX) };
}
var retire = ({ target: _2, ...claim3 }) => claim3;
function claimExisting(pin, volumes) {
  return withClaims(
    pin,
    volumes.map((volume) => ({ ...volume, generation: 0 }))
  );
}
function claimNew(state, pin, task) {
  const added = listMounted(task).filter((volume) => !pin.claims?.some((claim3) => isClaimOf(claim3, volume))).map(({ name, runtime }) => {
    const known = [...state.rows("pin")].filter(({ pins }) => pins.some(({ nodeId }) => nodeId === pin.nodeId)).sort((a, b2) => compareText(a.service, b2.service)).flatMap(({ pins }) => pins.filter(({ nodeId }) => nodeId === pin.nodeId)).flatMap(({ claims = [] }) => claims.filter((one) => isClaimOf(one, { name, runtime }))).sort(
      (a, b2) => b2.generation - a.generation || (b2.version?.starts ?? 0) - (a.version?.starts ?? 0)
    );
    const { target: _2, ...claim3 } = known[0] ?? { generation: 0, isOpen: true };
    return { ...claim3, name, runtime };
  });
  return withClaims(pin, added);
}
function recordStart(pin, task) {
  const changed = listMounted(task).flatMap((volume) => {
    const found = pin.claims?.find((one) => isClaimOf(one, volume));
    if (found === void 0) return [];
    const { isOpen: _2, ...claim3 } = found;
    const reported = task.status.data?.versions?.find(({ name }) => name === volume.name);
    if (reported === void 0) return [{ ...claim3, ...volume }];
    const { version: version2 = reported } = claim3;
    const isCurrent = reported.generation >= claim3.generation && reported.id === version2.id && compareVersions(reported, version2) >= 0;
    const { generation } = reported;
    return isCurrent ? [{ ...claim3, ...volume, generation, version: toVersion(reported) }] : [];
  });
  return withClaims(pin, changed);
}
function chooseCopies(pin, copies, from, mounted) {
  const agreed = mounted.filter((one) => copies.some((copy) => isClaimOf(copy, one)));
  const chosen = copies.map(({ formerId, ...copy }) => {
    const old = pin.claims?.find((claim3) => isClaimOf(claim3, copy));
    const id = old?.version?.id ?? formerId;
    const left = from === void 0 ? [] : [{ nodeId: from, ...id !== void 0 && { id } }];
    const former = [...(old?.former ?? []).filter(({ nodeId }) => nodeId !== from), ...left].filter(({ nodeId }) => nodeId !== pin.nodeId).slice(-FORMER_COPIES_MAX);
    const target = (agreed.find((one) => isClaimOf(copy, one)) ?? old)?.target;
    return {
      ...copy,
      generation: Math.max(copy.generation, old?.generation ?? 0) + 1,
      ...target !== void 0 && { target },
      ...former.length > 0 && { former }
    };
  });
  const isReplaced = (claim3) => agreed.some(({ target }) => overlap(target, claim3.target)) && !mounted.some((one) => isClaimOf(claim3, one) && one.target === claim3.target);
  const { claims = [] } = withClaims(pin, chosen);
  return { ...pin, claims: claims.map((one) => isReplaced(one) ? retire(one) : one) };
}
function retireReplaced(pin, task) {
  const mounted = listMounted(task);
  const isReplaced = (claim3) => !mounted.some((one) => isClaimOf(claim3, one)) && mounted.some(({ target }) => overlap(target, claim3.target));
  return { ...pin, claims: (pin.claims ?? []).map((one) => isReplaced(one) ? retire(one) : one) };
}
function closeClaims(pin, started) {
  const close = (claim3) => {
    const { isOpen, ...rest2 } = claim3;
    const { generation = -1, version: version2 } = started.find((one) => isClaimOf(one, claim3)) ?? {};
    return isOpen && version2 && generation >= claim3.generation ? { ...rest2, generation, version: version2 } : claim3;
  };
  return { ...pin, claims: (pin.claims ?? []).map(close) };
}
function projectClaims({ claims = [], sharedWith }, task) {
  const mounted = listMounted(task);
  const unmounted = claims.filter((claim3) => !mounted.some((one) => isClaimOf(claim3, one)));
  const volumes = mounted.flatMap((volume) => {
    const found = claims.find((one) => isClaimOf(one, volume));
    if (found === void 0) return [];
    const { target, former: _2, ...claim3 } = found;
    const replaced = target === volume.target ? void 0 : claims.find((one) => one.target === volume.target) ?? unmounted.find((one) => overlap(volume.target, one.target));
    return { ...claim3, runtime: volume.runtime, ...replaced && { replaces: replaced.name } };
  });
  return { volumes, ...sharedWith && { sharedWith } };
}
function withIntent(claims, sharers = []) {
  const sharedWith = [.../* @__PURE__ */ new Set([...claims.sharedWith ?? [], ...sharers])];
  const volumes = claims.volumes.map(({ replaces: _2, ...claim3 }) => claim3);
  return { volumes, ...sharedWith.length > 0 && { sharedWith } };
}
function listSharers(state) {
  const sharers = /* @__PURE__ */ new Map();
  const add = (service, data) => {
    for (const name of data) sharers.set(name, (sharers.get(name) ?? /* @__PURE__ */ new Set()).add(service));
  };
  for (const { spec, pendingDelete } of state.rows("service"))
    if (pendingDelete !== true) add(spec.name, listData(spec, 1));
  for (const task of state.rows("task"))
    if (sharers.size > 0 && state.row("service", task.serviceId)?.pendingDelete !== true)
      add(task.serviceName, listData(toMounting(task), task.slot));
  return sharers;
}

// src/control/store/core/decide-pin.ts
var PINNED_SERVICES_MAX = 8192;
var UPDATE_LIMIT_LEVEL = 11;
var wasAssigned = ({ nodeId, status }) => nodeId !== void 0 && compareTaskStates(status.state, "assigned") >= 0;
var mayRun = (task) => wasAssigned(task) && !isTerminal(task.status.state);
var hasRun2 = ({ runningAtMs, status }) => runningAtMs !== void 0 || status.state === "complete";
var isSame2 = (a, b2) => JSON.stringify(a) === JSON.stringify(b2);
function isServicePinned(state, service) {
  return service !== void 0 && clusterLevel(state) >= PINS_LEVEL && isPinned(service.spec, state.row("pin", service.spec.name));
}
function findPinOfTask(state, task) {
  const pin = findPin(state.row("pin", task.serviceName), task.slot);
  return pin && isServicePinned(state, state.row("service", task.serviceId)) ? pin : void 0;
}
var PinEdit = class {
  #state;
  #name;
  #pins;
  constructor(state, name) {
    this.#state = state;
    this.#name = name;
    this.#pins = new Map(state.row("pin", name)?.pins.map((pin) => [pin.slot, pin]));
  }
  get row() {
    const pins = [...this.#pins.values()].sort((a, b2) => a.slot - b2.slot);
    return pins.length === 0 ? void 0 : { service: this.#name, pins };
  }
  set(slot, nodeId, movedFrom) {
    const before = this.#pins.get(slot);
    const node2 = this.#state.row("node", nodeId);
    this.#pins.set(slot, {
      slot,
      nodeId,
      hostname: node2?.description.hostname ?? nodeId,
      data: before?.data ?? [],
      version: this.#state.version + 1,
      ...movedFrom !== void 0 && { movedFrom },
      ...before?.claims && { claims: before.claims },
      ...before?.sharedWith && { sharedWith: before.sharedWith },
      ...before?.addresses && { addresses: before.addresses }
    });
  }
  update(slot, edit) {
    const pin = this.#pins.get(slot);
    if (pin !== void 0) this.#pins.set(slot, edit(pin));
  }
  get(slot) {
    return this.#pins.get(slot);
  }
  delete(slot) {
    this.#pins.delete(slot);
  }
  /**
   * Records each replica's volumes and bind mounts in its pin (its binding to a node). If the service's spec no longer
   * mounts any, the pin keeps its previous list, because that data still exists on the node.
   */
  recordData({ spec }, slots = [...this.#pins.keys()]) {
    for (const slot of slots) {
      const pin = this.#pins.get(slot);
      const data = listData(spec, slot);
      if (pin !== void 0 && data.length > 0) this.#pins.set(slot, { ...pin, data });
    }
  }
  /** Remembers a task's overlay addresses for the next task of its replica. */
  recordAddresses(task) {
    const addresses = listTaskAddresses(this.#state, task);
    if (addresses.length > 0) this.update(task.slot, (pin) => ({ ...pin, addresses }));
  }
  /** When pinning is enabled for an existing service, pins each replica to the node where it runs, or last ran. */
  adopt(service, except) {
    const tasks = listTasks(this.#state, service).filter(
      (task) => wasAssigned(task) && task.desiredState !== "remove" && task.slot !== except
    );
    for (const [slot, rows] of groupBy(tasks, (task) => task.slot)) {
      const wasRunning = ({ runningAtMs }) => runningAtMs !== void 0;
      const { nodeId } = rows.find((task) => isWanted(task) && mayRun(task) && wasRunning(task)) ?? rows.findLast(wasRunning) ?? rows.findLast(mayRun) ?? {};
      if (nodeId !== void 0 && nodeId !== this.#pins.get(slot)?.nodeId) this.set(slot, nodeId);
    }
  }
  /**
   * A pin binds a replica to a node, and its claims list the volumes that must exist there. Fills in the claims of pins
   * that have none: newly created pins, and those stored before claims were introduced (feature level 9).
   */
  identify(service, except) {
    const tasks = groupBy(service ? listTasks(this.#state, service) : [], (task) => task.slot);
    for (const [slot, pin] of this.#pins) {
      if (pin.claims !== void 0 || slot === except) continue;
      const rows = (tasks.get(slot) ?? []).filter(({ nodeId }) => nodeId === pin.nodeId);
      const last = rows.findLast(hasRun2);
      const recorded = pin.data.filter(isVolumeName).map((name) => ({ name }));
      const mounted = service ? listIdentified(last ? toMounting(last) : service.spec, slot) : [];
      const isNew = last === void 0 && rows.some(mayRun);
      this.#pins.set(slot, claimExisting(pin, isNew ? [] : service ? mounted : recorded));
      for (const task of rows.filter(mayRun))
        this.update(slot, (one) => claimNew(this.#state, one, task));
    }
  }
  /**
   * Copies the volume versions that a replica requires (its claims) into its unfinished tasks, so that their node can
   * verify the volumes without asking a manager. Updates the replicas whose claims have changed, and the tasks in
   * `affected`.
   */
  informTasks(changes, affected, atMs) {
    const state = this.#state;
    const stored = new Map(state.row("pin", this.#name)?.pins.map((pin) => [pin.slot, pin]));
    const ids = affected.map(({ id }) => id);
    for (const [slot, { nodeId, claims }] of this.#pins)
      if (claims !== stored.get(slot)?.claims) ids.push(...state.tasksOnNode(nodeId));
    for (const id of [...new Set(ids)].sort()) {
      const at2 = changes.findIndex(({ table, key }) => table === "task" && key === id);
      const task = at2 < 0 ? state.row("task", id) : changes[at2]?.after;
      const pin = task?.serviceName === this.#name ? this.#pins.get(task.slot) : void 0;
      if (task === void 0 || !mayRun(task) || pin?.nodeId !== task.nodeId || !pin) continue;
      const projected = projectClaims(pin, task);
      const claims = clusterLevel(state) < INTENT_LEVEL ? projected : withIntent(projected, findServiceAfter(state, changes, task.serviceId)?.sharedWith);
      if (isSame2(claims, task.claims)) continue;
      const after = { ...touched(state, task, atMs), claims };
      changes[at2 < 0 ? changes.length : at2] = change(state, "task", id, after);
    }
  }
  /**
   * Shuts down tasks that are not on their replica's pinned node, and the tasks of a replica that was just unpinned.
   */
  stopMisplaced(service, atMs, released) {
    return listTasks(this.#state, service).filter((task) => task.nodeId !== void 0 && isWanted(task)).filter(({ status }) => !isTerminal(status.state)).filter(({ slot, nodeId }) => {
      const pin = this.#pins.get(slot);
      return pin === void 0 ? slot === released : pin.nodeId !== nodeId;
    }).map(
      (task) => change(this.#state, "task", task.id, {
        ...touched(this.#state, task, atMs),
        desiredState: "shutdown"
      })
    );
  }
  changes() {
    const { row } = this;
    const before = this.#state.row("pin", this.#name);
    return isSame2(row, before) ? [] : [change(this.#state, "pin", this.#name, row)];
  }
};
function findServiceAfter(state, changes, id) {
  const found = changes.find(({ table, key }) => table === "service" && key === id);
  return found?.table === "service" ? found.after : state.row("service", id);
}
function listTasks(state, { id }) {
  return [...state.tasksOfService(id)].flatMap((taskId) => state.row("task", taskId) ?? []).sort((a, b2) => a.createdAtMs - b2.createdAtMs || compareText(a.id, b2.id));
}
function withPins(state, decision, { kind: kind2, atMs }) {
  const more = [];
  const edits = /* @__PURE__ */ new Map();
  const edit = (name) => entryOf(edits, name, () => new PinEdit(state, name));
  const settle2 = (before, service) => {
    const { name, labels } = service.spec;
    const row = state.row("pin", name);
    if (readLabel("shoal.volumes", labels) === "free")
      for (const { slot } of row?.pins ?? []) edit(name).delete(slot);
    if (!isPinned(service.spec, row)) return;
    if (!isServicePinned(state, before)) {
      if (row === void 0) edit(name).adopt(service);
      if (row === void 0 && hasIdentities) edit(name).identify(service);
      more.push(...edit(name).stopMisplaced(service, atMs));
    }
    edit(name).recordData(service);
  };
  const isActive = clusterLevel(state) >= PINS_LEVEL;
  let hasIdentities = clusterLevel(state) >= IDENTITY_LEVEL;
  const keepsAddresses = clusterLevel(state) >= PINNED_ADDRESSES_LEVEL;
  const affected = [];
  for (const { table, before, after } of decision.changes) {
    if (table === "attachment" && keepsAddresses && before && !after) {
      const task = taskOf(state, before);
      const pin = task && findPin(state.row("pin", task.serviceName), task.slot);
      if (task && pin?.nodeId === before.nodeId && pin.addresses === void 0)
        edit(task.serviceName).recordAddresses(task);
    }
    if (after === void 0) continue;
    if (table === "cluster" && !isActive && (after.featureLevel ?? 1) >= PINS_LEVEL) {
      const services = [...state.rows("service")].filter((one) => one.pendingDelete !== true);
      for (const service of services.sort((a, b2) => compareText(a.id, b2.id)))
        settle2(void 0, service);
    } else if (table === "service" && isActive && before?.spec !== after.spec) {
      const isLimited = before === void 0 || kind2 === "service_update" && clusterLevel(state) >= UPDATE_LIMIT_LEVEL && !isPinned(before.spec, void 0);
      if (isLimited && isPinned(after.spec, void 0)) checkRoom(state, after.spec.name);
      settle2(before, after);
    } else if (table === "service" && before?.sharedWith !== after.sharedWith) {
      edit(after.spec.name);
      affected.push(...listTasks(state, after).filter(({ claims }) => claims !== void 0));
    } else if (table === "task" && isActive && after.nodeId !== void 0) {
      const isAssigned2 = mayRun(after) && !(before !== void 0 && wasAssigned(before));
      const hasStarted = after.runningAtMs !== void 0 && before?.runningAtMs === void 0;
      const hasVersions = hasIdentities && (!isSame2(after.status.data?.versions, before?.status.data?.versions) || hasRun2(after) && !(before !== void 0 && hasRun2(before)));
      const isEvent = isAssigned2 || hasStarted || hasVersions;
      const service = isEvent ? state.row("service", after.serviceId) : void 0;
      if (service === void 0 || !isServicePinned(state, service)) continue;
      const { serviceName, slot, nodeId } = after;
      const pin = findPinOfTask(state, after);
      const pins = edit(serviceName);
      if (isAssigned2) {
        pins.set(slot, nodeId, pin?.movedFrom);
        pins.recordData(service, [slot]);
        if (keepsAddresses) pins.recordAddresses(after);
        if (hasIdentities) pins.update(slot, (one) => claimNew(state, one, after));
        affected.push(after);
      } else if (pin?.nodeId === nodeId) {
        if (hasStarted && pin.movedFrom !== void 0) pins.set(slot, nodeId);
        if (hasVersions) pins.update(slot, (one) => recordStart(one, after));
        if (hasVersions && clusterLevel(state) >= INTENT_LEVEL)
          settleStart(state, edit, pin, after);
      }
    }
    if (table === "cluster" && !hasIdentities && (after.featureLevel ?? 1) >= IDENTITY_LEVEL) {
      hasIdentities = true;
      const names = /* @__PURE__ */ new Set([...edits.keys(), ...[...state.rows("pin")].map((row) => row.service)]);
      identifyAll(state, new Map([...names].sort().map((name) => [name, edit(name)])));
    }
  }
  if (edits.size === 0) return decision;
  const changes = [...decision.changes, ...more];
  for (const one of edits.values()) {
    if (hasIdentities) one.informTasks(changes, affected, atMs);
    changes.push(...one.changes());
  }
  return { ...decision, changes };
}
function settleStart(state, edit, before, task) {
  const own2 = edit(task.serviceName);
  own2.update(task.slot, (pin) => retireReplaced(pin, task));
  const started = (own2.get(task.slot)?.claims ?? []).filter(
    (claim3) => !claim3.isOpen && before.claims?.some((one) => one.isOpen && isClaimOf(one, claim3))
  );
  if (started.length === 0) return;
  const isAffected = ({ nodeId, claims }) => nodeId === before.nodeId && claims?.some((claim3) => claim3.isOpen && started.some((one) => isClaimOf(one, claim3)));
  const rows = [...state.rows("pin")].filter(({ pins }) => pins.some(isAffected));
  for (const { service, pins } of rows.sort((a, b2) => compareText(a.service, b2.service)))
    for (const { slot } of pins.filter(isAffected))
      edit(service).update(slot, (pin) => closeClaims(pin, started));
}
function identifyAll(state, edits) {
  const sharers = edits.size === 0 ? void 0 : listSharers(state);
  for (const [name, edit] of edits) {
    edit.identify(state.row("service", state.serviceByName(name) ?? ""));
    for (const { slot, data } of edit.row?.pins ?? []) {
      const others = new Set(data.flatMap((one) => [...sharers?.get(one) ?? []]));
      others.delete(name);
      if (others.size > 0) edit.update(slot, (pin) => ({ ...pin, sharedWith: [...others].sort() }));
    }
  }
}
function checkRoom(state, name) {
  if (state.row("pin", name) === void 0 && state.size("pin") >= PINNED_SERVICES_MAX)
    throw exhausted(
      "pin",
      `${PINNED_SERVICES_MAX} services have pins: release those of removed services with 'shoal volume release'`
    );
}
function changePin(state, command) {
  const { service: name, slot, nodeId, copiedVersion, volumes, sharedWith, atMs } = command;
  if (!Number.isSafeInteger(slot) || slot < 1) throw invalid("replicas are numbered from 1");
  if (nodeId !== void 0) existing(state, "node", nodeId);
  else if (command.keepsTasks) return releaseInPlace(state, command);
  const pin = findPin(state.row("pin", name), slot);
  if (copiedVersion !== void 0 && copiedVersion !== pin?.version)
    throw precondition(`${name}.${slot} was started or released while its data was copied`);
  const staysOnNode = nodeId === pin?.nodeId;
  if (staysOnNode && volumes === void 0) return { id: name, changes: [] };
  const service = state.row("service", state.serviceByName(name) ?? "");
  if (nodeId !== void 0) checkPinnable(state, name, service);
  checkStopped(state, command, pin, service);
  const edit = new PinEdit(state, name);
  const isMove = copiedVersion !== void 0;
  if (nodeId === void 0) edit.delete(slot);
  else edit.set(slot, nodeId, staysOnNode ? pin?.movedFrom : isMove ? pin?.nodeId : void 0);
  const mounted = service === void 0 || isMove ? [] : listIdentified(service.spec, slot);
  if (volumes) edit.update(slot, (one) => chooseCopies(one, volumes, pin?.nodeId, mounted));
  if (sharedWith) edit.update(slot, (one) => ({ ...one, sharedWith }));
  if (service === void 0) return { id: name, changes: edit.changes() };
  const hasIdentities = clusterLevel(state) >= IDENTITY_LEVEL;
  if (nodeId !== void 0 && !isServicePinned(state, service)) {
    edit.adopt(service, slot);
    if (hasIdentities) edit.identify(service, slot);
  }
  edit.recordData(service);
  const changes = edit.stopMisplaced(service, atMs, slot);
  if (hasIdentities) edit.informTasks(changes, [], atMs);
  return { id: name, changes: [...changes, ...edit.changes()] };
}
function releaseInPlace(state, { service: name, atMs }) {
  const service = state.row("service", state.serviceByName(name) ?? "");
  const hasLabel = service !== void 0 && isPinned(service.spec, void 0);
  if (hasLabel || state.row("pin", name) === void 0) return { id: name, changes: [] };
  const tasks = (service ? listTasks(state, service) : []).flatMap(
    ({ claims, ...task }) => claims && mayRun(task) ? change(state, "task", task.id, touched(state, task, atMs)) : []
  );
  return { id: name, changes: [...tasks, change(state, "pin", name, void 0)] };
}
function checkPinnable(state, name, service) {
  checkRoom(state, name);
  if (service === void 0 || isPinned(service.spec, { service: name, pins: [] })) return;
  throw precondition(
    service.spec.mode.kind.startsWith("global") ? `service ${name} is global, so its tasks stay on their nodes without pins` : `service ${name} has no local data, or has the label shoal.volumes=free`
  );
}
function checkStopped(state, { service: name, slot, nodeId, copiedVersion }, pin, service) {
  const ids = [
    ...pin === void 0 ? [] : state.tasksOnNode(pin.nodeId),
    ...service === void 0 ? [] : state.tasksOfService(service.id)
  ];
  const isInUse = state.pick("task", ids).some((task) => {
    if (task.serviceName !== name || task.slot !== slot || !mayRun(task)) return false;
    if (task.status.data?.wait !== void 0 && copiedVersion === void 0) return false;
    const node2 = state.row("node", task.nodeId ?? "");
    const isGone = node2 === void 0 || node2.state === "down" && copiedVersion === void 0;
    return !isGone && task.nodeId !== nodeId;
  });
  if (isInUse)
    throw precondition(
      `${name}.${slot} is running: stop it first, with 'shoal service scale ${name}=0' or by draining its node`
    );
}

// src/control/store/core/decide-task.ts
function isAssigned({ nodeId, status }) {
  return nodeId !== void 0 && compareTaskStates(status.state, "assigned") >= 0;
}
function createTask(state, { task, atMs }, movedFrom) {
  const { id, serviceId, slot, nodeId, desiredState, status } = task;
  const { assignedResources, startsAtMs, predecessor, switchover, skips, standsInFor } = task;
  const service = state.row("service", serviceId);
  const source = task.like && state.row("task", task.like);
  const isStale = service === void 0 || service.pendingDelete === true || service.specVersion !== task.specVersion || task.like !== void 0 && source?.serviceId !== serviceId || nodeId !== void 0 && state.row("node", nodeId) === void 0 || state.row("task", id) !== void 0;
  if (isStale) return { id, changes: [] };
  checkRoomForTask(state, service);
  const dueMs = service.job?.schedule?.dueMs;
  const row = {
    id,
    ...newMeta(state, atMs),
    serviceId,
    serviceName: service.spec.name,
    serviceLabels: service.spec.labels,
    slot,
    ...nodeId !== void 0 && { nodeId },
    spec: service.spec.task,
    specVersion: service.specVersion,
    ...service.job && { jobIteration: service.job.iteration },
    ...dueMs !== void 0 && { dueMs },
    desiredState,
    status,
    networks: [],
    ports: service.endpoint.ports,
    ...assignedResources !== void 0 && { assignedResources },
    ...startsAtMs !== void 0 && { startsAtMs },
    ...predecessor !== void 0 && { predecessor },
    ...movedFrom !== void 0 && { movedFrom },
    ...switchover && { switchover },
    ...skips && { skips },
    ...standsInFor && { standsInFor },
    ...task.hasServed && { hasServed: task.hasServed },
    ...source && { ...copyVersion(source), keptAt: service.specVersion }
  };
  if (!isAssigned(row)) return { id, changes: [change(state, "task", id, row)] };
  if (isPinnedElsewhere(state, row, nodeId)) {
    const { nodeId: _2, assignedResources: __, ...unassigned } = row;
    const pending = { ...status, state: "pending", message: writeReason("pending") };
    return { id, changes: [change(state, "task", id, { ...unassigned, status: pending })] };
  }
  return assignOrWait(state, { ...row, status: { ...status, state: "pending" } }, row, atMs);
}
function isPinnedElsewhere(state, task, nodeId) {
  const pin = findPinOfTask(state, task);
  return pin !== void 0 && pin.nodeId !== nodeId;
}
function moveTask(state, command) {
  const { id, from, nodeId, specVersion, atMs } = command;
  const original = existing(state, "task", from);
  existing(state, "node", nodeId);
  const { serviceId, slot } = original;
  const service = state.row("service", serviceId);
  const refusal2 = (why) => precondition(`task ${slotName(original)} cannot move: ${why}`);
  if (service?.spec.mode.kind !== "replicated") throw refusal2("its service is not replicated");
  if (service.specVersion !== specVersion || service.pendingDelete === true)
    throw refusal2("its service has changed");
  if (isServicePinned(state, service)) throw refusal2("it is pinned to the node with its data");
  if (original.desiredState !== "running" || original.status.state !== "running")
    throw refusal2("it does not run");
  if (original.nodeId === nodeId) throw refusal2("it runs on that node already");
  const isToRun = (task2) => task2 !== void 0 && compareTaskStates(task2.desiredState, "running") <= 0;
  for (const other of state.pick("task", state.tasksOfService(serviceId)).filter(isToRun)) {
    const isMoving = other.movedFrom !== void 0 && isToRun(state.row("task", other.movedFrom));
    if (isMoving || other.slot === slot && other.id !== from)
      throw refusal2(`${slotName(other)} is being replaced`);
  }
  const status = { state: "pending", atMs, message: writeReason("pending") };
  const task = {
    id,
    serviceId,
    slot,
    nodeId,
    specVersion,
    desiredState: "running",
    status
  };
  return createTask(state, { task, atMs }, from);
}
function assignTask(state, command) {
  const { id, nodeId, status, assignedResources = [] } = command;
  const row = state.row("task", id);
  const isStale = row === void 0 || isAssigned(row) || isTerminal(row.status.state) || row.nodeId !== void 0 && row.nodeId !== nodeId || isPinnedElsewhere(state, row, nodeId) || state.row("node", nodeId) === void 0;
  if (isStale) return { id, changes: [] };
  const after = {
    ...touched(state, row, command.atMs),
    nodeId,
    status,
    ...assignedResources.length > 0 && { assignedResources }
  };
  return assignOrWait(state, touched(state, row, command.atMs), after, command.atMs);
}
function assignOrWait(state, row, after, atMs) {
  const { id, nodeId } = after;
  assert(nodeId !== void 0, "an assigned task has a node");
  if (isTerminal(after.status.state)) return { id, changes: [change(state, "task", id, after)] };
  try {
    const { networks, changes } = attachTask(state, after, nodeId, atMs);
    return { id, changes: [...changes, change(state, "task", id, { ...after, networks })] };
  } catch (error2) {
    if (!(error2 instanceof SwarmError)) throw error2;
    const { atMs: sinceMs } = row.status;
    const causes = error2.detail.code === "SWARM_EXHAUSTED" && error2.detail.what !== "attachment" ? ["noAddress"] : [];
    const status = {
      ...row.status,
      message: writeReason("awaitsAddresses"),
      error: error2.message,
      ...clusterLevel(state) >= SWITCHOVER_LEVEL && { causes }
    };
    const isSame3 = JSON.stringify({ ...status, atMs: sinceMs }) === JSON.stringify(row.status);
    const isNew = state.row("task", id) === void 0;
    return { id, changes: isSame3 && !isNew ? [] : [change(state, "task", id, { ...row, status })] };
  }
}
function setDesiredState(state, command) {
  const { id, desiredState, atMs } = command;
  const row = state.row("task", id);
  if (row === void 0 || compareTaskStates(desiredState, row.desiredState) <= 0)
    return { id, changes: [] };
  return {
    id,
    changes: [change(state, "task", id, { ...touched(state, row, atMs), desiredState })]
  };
}
function setRuling(state, { id, ruling, atMs }) {
  const row = state.row("task", id);
  if (row?.status.overdue === void 0) return { id, changes: [] };
  return { id, changes: [change(state, "task", id, { ...touched(state, row, atMs), ruling })] };
}
function setSwitchover(state, { id, switchover, skips, atMs }) {
  const row = state.row("task", id);
  if (row === void 0) return { id, changes: [] };
  const after = {
    ...touched(state, row, atMs),
    ...switchover && { switchover },
    ...skips && { skips }
  };
  return { id, changes: [change(state, "task", id, after)] };
}
function setHold(state, { id, hold, atMs }) {
  const row = state.row("task", id);
  if (row === void 0 || hold && row.hold?.isOverridden) return { id, changes: [] };
  const { hold: _2, ...rest2 } = touched(state, row, atMs);
  return { id, changes: [change(state, "task", id, hold ? { ...rest2, hold } : rest2)] };
}
function removeTask(state, { id }) {
  const row = state.row("task", id);
  if (row === void 0) return { id, changes: [] };
  return { id, changes: [...detachTask(state, row), change(state, "task", id, void 0)] };
}
function reportStatus(state, command) {
  const { nodeId, reports, atMs } = command;
  const rows = /* @__PURE__ */ new Map();
  for (const { taskId, status } of reports) {
    const row = rows.get(taskId) ?? state.row("task", taskId);
    if (row === void 0 || !isNewStatus(row, status, nodeId)) continue;
    const run = hasResumed(row.status, status) ? withoutRun(row) : row;
    rows.set(taskId, { ...touched(state, run, atMs), status, ...milestones(run, status, atMs) });
  }
  const changes = [...rows].flatMap(([id, row]) => [
    ...isTerminal(row.status.state) ? detachTask(state, row) : [],
    change(state, "task", id, row)
  ]);
  return { id: reports.at(-1)?.taskId ?? "", changes };
}
var hasResumed = (before, after) => (isSuspended(before) || (after.suspensions ?? 0) > (before.suspensions ?? 0)) && !isSuspended(after) && after.state !== "shutdown";
var withoutRun = ({ runningAtMs: _2, ...row }) => row;
function milestones(row, { state }, atMs) {
  return {
    ...state === "running" && row.runningAtMs === void 0 && { runningAtMs: atMs },
    ...isTerminal(state) && row.endedAtMs === void 0 && { endedAtMs: atMs }
  };
}
function isNewStatus(row, status, nodeId) {
  if (nodeId !== void 0 && row.nodeId !== nodeId) return false;
  const isOnNode = compareTaskStates(status.state, "assigned") >= 0 && !isTerminal(status.state);
  if (!isAssigned(row) && (nodeId !== void 0 || isOnNode)) return false;
  const suspensions = (status.suspensions ?? 0) - (row.status.suspensions ?? 0);
  if (suspensions !== 0 && !isTerminal(status.state) && !isTerminal(row.status.state))
    return suspensions > 0;
  const order = compareTaskStates(status.state, row.status.state);
  if (order < 0 || order > 0 && isTerminal(row.status.state)) return false;
  return order > 0 || JSON.stringify(status) !== JSON.stringify(row.status);
}

// src/control/store/core/decide-http.ts
var ROUTES_MAX = 2048;
var ROUTED_NETWORKS_MAX = 400;
function checkHttp(state, spec, before) {
  if (clusterLevel(state) < HTTP_LEVEL) return;
  if (clusterLevel(state) >= ROUTE_LEVEL) checkProxyPorts(state, spec, before);
  if (before !== void 0 && describe2(before.spec) === describe2(spec)) return;
  if (before !== void 0 && isProxy(before.spec.labels) !== isProxy(spec.labels))
    throw invalid(
      "label shoal.http.proxy cannot be changed: remove the service, and create it again"
    );
  if (isProxy(spec.labels) && !isOnOverlay(spec))
    throw invalid(
      "label shoal.http.proxy needs a task on an overlay network: publish its ports 80 and 443 in ingress mode, and leave out the network host"
    );
  for (const { label, name } of listSecrets(state, spec.labels))
    if (findSecret(state, spec.labels, name) === void 0)
      throw invalid(
        `label ${label} names the secret ${name}, which does not exist: create it first${label === "shoal.http.auth" ? "" : ", or write auto or none"}`
      );
  const hosts = readLabel("shoal.http.host", spec.labels);
  if (hosts === void 0) return;
  const fault = findSpecFault(spec, clusterLevel(state));
  if (fault !== void 0) throw invalid(fault);
  checkOtherRoutes(state, spec, hosts, before);
}
function describe2(spec) {
  const labels = Object.entries(spec.labels).filter(([name]) => name.startsWith("shoal.http."));
  const { [NAMESPACE_LABEL]: stack } = spec.labels;
  const networkId = findRouteNetwork(networksOf(spec));
  return JSON.stringify([
    labels.sort(),
    stack,
    networkId,
    spec.endpoint?.mode ?? "vip",
    isProxy(spec.labels) && isOnOverlay(spec)
  ]);
}
function isOnOverlay(spec) {
  const networks = networksOf(spec);
  const isPublished = spec.endpoint?.ports?.some(({ publishMode }) => publishMode === "ingress");
  return !usesHostNetwork({ networks }) && (isPublished === true || findRouteNetwork(networks) !== void 0);
}
function findSecret(state, labels, name) {
  return findInStack(name, labels[NAMESPACE_LABEL], (one) => state.secretByName(one));
}
function listSecrets(state, labels) {
  return listLabelSecrets(labels).filter(([label]) => clusterLevel(state) >= LABELS[label].level).flatMap(([label, names]) => names.map((name) => ({ label, name })));
}
function checkProxyPorts(state, spec, before) {
  if (!("shoal.http.host" in spec.labels) && findProxyPort(spec) === void 0) return;
  if (readLabel("shoal.http.image", clusterOf(state).spec.labels) === "none") return;
  const others = [...state.rows("service")].flatMap(
    (one) => one.id === before?.id || one.pendingDelete === true ? [] : one.spec
  );
  const conflict = findPortConflict(spec, before?.spec, [spec, ...others]);
  if (conflict !== void 0) throw invalid(conflict);
}
function checkOtherRoutes(state, spec, served, before) {
  const hasRedirects = clusterLevel(state) >= ROUTE_LEVEL;
  const hosts = hasRedirects ? listClaimedHosts(spec.labels) : served;
  const path = readLabel("shoal.http.path", spec.labels);
  const others = toRoutedServices(state.rows("service")).filter(({ id }) => id !== before?.id).flatMap(readRoutes2).filter(({ redirectTo }) => hasRedirects || redirectTo === void 0);
  const [conflict] = others.filter((route) => route.path === path && hosts.includes(route.host)).map(({ host, serviceName }) => `${host}${path} is already routed to service ${serviceName}`).sort();
  if (conflict !== void 0)
    throw invalid(`${conflict}: ${adviseOnTakenRoute(siteOf(state, spec))}`);
  if (others.length + hosts.length > ROUTES_MAX)
    throw exhausted("service", `a swarm has at most ${ROUTES_MAX} routes: use a wildcard name`);
  const networkIds = [findRouteNetwork(networksOf(spec)), ...others.map((one) => one.networkId)];
  if (new Set(networkIds).size > ROUTED_NETWORKS_MAX)
    throw exhausted(
      "service",
      `routes lead to at most ${ROUTED_NETWORKS_MAX} networks: let services share one`
    );
}
function usesInLabels(state, { spec: { labels } }, secretId) {
  return listSecrets(state, labels).some(
    ({ name }) => findSecret(state, labels, name) === secretId
  );
}
function withProtections(state, spec, failed2) {
  if (clusterLevel(state) < ROUTE_LEVEL) return spec;
  return { ...spec, labels: keepProtections(spec.labels, failed2.labels) };
}
function attachProxies(state, { atMs }) {
  const services = [...state.rows("service")];
  const routes = toRoutedServices(services).flatMap(readRoutes2);
  const networks = [...new Set(routes.map(({ networkId }) => networkId))].sort().flatMap((id) => state.row("network", id) ?? []);
  const tasks = services.flatMap(({ id, spec }) => isProxy(spec.labels) ? [...state.tasksOfService(id)] : []).sort().flatMap((id) => state.row("task", id) ?? []).filter((task) => isProxyTask(task) && isAssigned(task) && !isTerminal(task.status.state));
  const plan = new AddressPlan(state, atMs);
  const wanted = /* @__PURE__ */ new Set();
  const added = [];
  const counts = /* @__PURE__ */ new Map();
  for (const task of tasks) {
    const { nodeId } = task;
    const node2 = state.row("node", nodeId ?? "");
    if (nodeId === void 0 || node2 === void 0) continue;
    const allowed = isUntrusted(node2) && clusterLevel(state) >= UNTRUSTED_LEVEL ? listPlacedSites(node2, services).flatMap((site) => site.routes) : void 0;
    for (const network of networks) {
      if (allowed?.every(({ networkId }) => networkId !== network.id)) continue;
      if (task.networks.some(({ networkId }) => networkId === network.id)) continue;
      const key = routeKeyOf(task.id, network.id);
      const count = counts.get(nodeId) ?? state.attachmentsOf(nodeId).size;
      wanted.add(key);
      if (state.attachmentByKey(nodeId, key) !== void 0 || count >= ATTACHMENTS_PER_NODE_MAX)
        continue;
      try {
        const request = { key, nodeId, name: taskName(task), aliases: [], atMs };
        const row = newAttachment(state, plan, network, request);
        added.push(change(state, "attachment", row.id, row));
        counts.set(nodeId, count + 1);
      } catch (error2) {
        if (!(error2 instanceof SwarmError)) throw error2;
      }
    }
  }
  const removed = [...state.rows("attachment")].flatMap(({ id, key }) => taskIdOfRouteKey(key) === void 0 || wanted.has(key) ? [] : id).sort().map((id) => change(state, "attachment", id, void 0));
  return { id: "", changes: [...removed, ...added, ...plan.changes()] };
}

// src/control/store/core/decide-blob.ts
var DATA_BYTES_MAX = {
  secret: 500 * 1024,
  config: 1e3 * 1024
};
var BLOBS_MAX = 4096;
var DATA_CHARS_MAX = 128 * 1048576;
var NAME4 = /^[a-zA-Z0-9](?:[a-zA-Z0-9-_.]*[a-zA-Z0-9])?$/;
var NAME_CHARS_MAX3 = 64;
var BASE64 = /^(?:[A-Za-z0-9+/]{4})*(?:[A-Za-z0-9+/]{2}==|[A-Za-z0-9+/]{3}=)?$/;
function createBlob(state, kind2, command) {
  const { id, spec, data } = command;
  checkBlob(kind2, spec, data);
  if (state[`${kind2}ByName`](spec.name) !== void 0)
    throw refuse(
      { code: "SWARM_NAME_TAKEN", kind: kind2, name: spec.name },
      `${kind2} ${spec.name} already exists`
    );
  checkCapacity2(state, kind2, data.length);
  const row = { id, ...newMeta(state, command.atMs), spec, data };
  return { id, changes: [change(state, kind2, id, row)] };
}
function checkBlob(kind2, spec, data) {
  checkSpec(spec);
  checkData(kind2, data);
}
function checkSpec(spec) {
  if (spec.name === "") throw invalid("name must be provided");
  if (spec.name.length > NAME_CHARS_MAX3 || !NAME4.test(spec.name))
    throw invalid(writeReason("blobName"));
  checkSpecSize(spec, "the labels are too large: use fewer or shorter ones");
}
function checkData(kind2, data) {
  const bytesMax = DATA_BYTES_MAX[kind2];
  const bytes = BASE64.test(data) ? base64Bytes(data) : Number.NaN;
  if (!(bytes > 0 && bytes < bytesMax))
    throw invalid(`${kind2} data must be larger than 0 and less than ${bytesMax} bytes`);
}
function base64Bytes(data) {
  const padding = data.endsWith("==") ? 2 : data.endsWith("=") ? 1 : 0;
  return data.length / 4 * 3 - padding;
}
function checkCapacity2(state, kind2, chars) {
  let charsTotal = chars;
  for (const row of state.rows(kind2)) charsTotal += row.data.length;
  if (state.size(kind2) >= BLOBS_MAX || charsTotal > DATA_CHARS_MAX)
    throw exhausted(kind2, `the swarm has no room for more ${kind2}s: remove some`);
}
function updateBlob(state, kind2, command) {
  const row = existing(state, kind2, command.id);
  const { name = row.spec.name, data = row.data } = command;
  if (name !== row.spec.name || data !== row.data) throw invalid(writeReason("blobChanged"));
  checkVersion(row, command.version);
  const spec = { ...row.spec, labels: command.labels };
  checkSpec(spec);
  const after = { ...touched(state, row, command.atMs), spec };
  return { id: row.id, changes: [change(state, kind2, row.id, after)] };
}
function removeBlob(state, kind2, id) {
  const row = existing(state, kind2, id);
  const users = [...state.rows("service")].filter((service) => service.pendingDelete !== true).filter(
    (one) => uses(one, kind2, row.id) || kind2 === "secret" && usesInLabels(state, one, row.id)
  ).map(({ spec }) => spec.name).sort();
  if (users.length > 0) throw inUse(kind2, row.spec.name, users);
  return { id: row.id, changes: [change(state, kind2, row.id, void 0)] };
}
function uses({ spec }, kind2, id) {
  const { secrets = [], configs = [] } = spec.task.container;
  return kind2 === "secret" ? secrets.some(({ secretId }) => secretId === id) : configs.some(({ configId }) => configId === id);
}
function inUse(kind2, name, users) {
  const by = `the following ${users.length === 1 ? "service" : "services"}: ${users.join(", ")}`;
  return refuse(
    { code: "SWARM_IN_USE", kind: kind2, id: name, by },
    `${kind2} '${name}' is in use by ${by}`
  );
}

// src/control/store/core/decide-certificate.ts
var CERTIFICATES_MAX = 8192;
function nextRevision(row, revision) {
  checkVersion({ version: row?.revision ?? 0 }, revision);
  return revision + 1;
}
function checkRoom2(state, name) {
  if (state.row("certificate", name) === void 0 && state.size("certificate") >= CERTIFICATES_MAX)
    throw exhausted("certificate", `the swarm has ${CERTIFICATES_MAX} certificates`);
}
function putAccount(state, command) {
  const revision = nextRevision(state.row("acme", ONLY_ROW), command.revision);
  checkSpecSize(command.account, "the account is too large");
  return { id: "", changes: [change(state, "acme", ONLY_ROW, { ...command.account, revision })] };
}
function putCertificate(state, command) {
  const { name } = command;
  const before = state.row("certificate", name);
  const revision = nextRevision(before, command.revision);
  if (command.state === void 0)
    return { id: name, changes: before ? [change(state, "certificate", name, void 0)] : [] };
  checkSpecSize(command.state, "the certificate is too large");
  checkRoom2(state, name);
  const after = { ...command.state, name, revision, requests: before?.requests ?? 0 };
  return { id: name, changes: [change(state, "certificate", name, after)] };
}
function requestCertificate(state, { name }) {
  checkRoom2(state, name);
  const row = state.row("certificate", name) ?? { name, revision: 0, requests: 0, orders: [] };
  const after = { ...row, requests: row.requests + 1 };
  return { id: name, changes: [change(state, "certificate", name, after)] };
}

// src/control/store/core/decide-credential.ts
var CREDENTIALS_MAX = 4096;
function dropCredentials(state, isVoid) {
  const dropped = [...state.rows("credential")].filter(isVoid);
  return dropped.map(({ id }) => change(state, "credential", id, void 0));
}
function makeRoom(state, atMs) {
  if (clusterLevel(state) < KEEP_EXPIRED_LEVEL)
    return dropCredentials(state, (one) => hasExpired(one, atMs));
  if (state.size("credential") < CREDENTIALS_MAX) return [];
  const [first] = [...state.rows("credential")].filter((one) => hasExpired(one, atMs)).sort((a, b2) => (a.expiresAtMs ?? 0) - (b2.expiresAtMs ?? 0) || compareText(a.id, b2.id));
  return first ? [change(state, "credential", first.id, void 0)] : [];
}
function createCredential(state, { credential, atMs }) {
  const { id } = credential;
  if (state.row("credential", id) !== void 0) throw invalid(`credential ${id} exists`);
  const expired = makeRoom(state, atMs);
  if (state.size("credential") - expired.length >= CREDENTIALS_MAX)
    throw exhausted("credential", `the swarm has ${CREDENTIALS_MAX} credentials: revoke some`);
  const row = { ...credential, createdAtMs: atMs };
  return { id, changes: [...expired, change(state, "credential", id, row)] };
}
function storePublicKey(state, { id, publicKey }) {
  const row = state.row("credential", id);
  if (row?.kind !== "ssh") throw notFound("credential", id);
  if (row.publicKey !== void 0) return { id, changes: [] };
  return { id, changes: [change(state, "credential", id, { ...row, publicKey })] };
}
function revokeCredential(state, { id }) {
  if (state.row("credential", id) === void 0) throw notFound("credential", id);
  return { id, changes: [change(state, "credential", id, void 0)] };
}

// src/control/store/core/decide-cluster.ts
var CERT_EXPIRY_MIN_MS = 36e5;
var HEARTBEAT_MAX_MS = 36e5;
function createCluster(state, command) {
  assert(state.row("cluster", ONLY_ROW) === void 0, "the cluster is created once");
  checkClusterSpec(command.cluster.spec);
  checkDefaultPools(command.cluster.defaultAddressPool, command.cluster.subnetSize);
  const cluster = { ...command.cluster, ...newMeta(state, command.atMs) };
  return {
    id: cluster.id,
    changes: [
      change(state, "cluster", ONLY_ROW, cluster),
      change(state, "secrets", ONLY_ROW, command.secrets)
    ]
  };
}
function updateCluster(state, command) {
  const cluster = clusterOf(state);
  checkVersion(cluster, command.version);
  checkClusterSpec(command.spec);
  const after = {
    ...touched(state, cluster, command.atMs),
    spec: command.spec,
    joinTokens: { ...cluster.joinTokens, ...command.joinTokens }
  };
  return {
    id: cluster.id,
    changes: [change(state, "cluster", ONLY_ROW, after), ...updateUnlockKey(state, command)]
  };
}
function updateUnlockKey(state, command) {
  const { unlockKey: current, ...secrets } = secretsOf(state);
  const wanted = command.spec.autolock ? command.unlockKey ?? current : void 0;
  if (command.spec.autolock && wanted === void 0)
    throw invalid("autolock cannot be turned on without a key");
  if (wanted === current) return [];
  const after = wanted === void 0 ? secrets : { ...secrets, unlockKey: wanted };
  return [change(state, "secrets", ONLY_ROW, after)];
}
function changeCa(state, command) {
  const cluster = clusterOf(state);
  if (command.kind === "ca_rotation_finish") checkVersion(cluster, command.version);
  const { rootCaPem, certIssuerSubject, certIssuerPublicKey, rootRotationInProgress } = command.trust;
  const after = {
    ...touched(state, cluster, command.atMs),
    rootCaPem,
    certIssuerSubject,
    certIssuerPublicKey,
    rootRotationInProgress,
    ...command.kind === "ca_rotation_finish" && { joinTokens: command.joinTokens }
  };
  return {
    id: cluster.id,
    changes: [
      change(state, "cluster", ONLY_ROW, after),
      change(state, "secrets", ONLY_ROW, { ...secretsOf(state), ca: command.ca }),
      // Certificates end with their root CA.
      ...dropCredentials(
        state,
        ({ issuer = certIssuerPublicKey }) => !rootRotationInProgress && issuer !== certIssuerPublicKey
      )
    ]
  };
}
function checkClusterSpec(spec) {
  checkSpecSize(spec, "the settings of the swarm are too large: use fewer or shorter labels");
  if (!(spec.dispatcherHeartbeatMs > 0))
    throw invalid("heartbeat time period cannot be a negative duration");
  if (spec.dispatcherHeartbeatMs > HEARTBEAT_MAX_MS)
    throw invalid("the heartbeat period is too long: use one hour or less");
  if (!(spec.nodeCertExpiryMs >= CERT_EXPIRY_MIN_MS))
    throw invalid("minimum certificate expiry time must be: 1h0m0s");
  if ((spec.ca?.externalCas.length ?? 0) > 0)
    throw unsupported("certificates by an external CA are not supported: leave it out");
}

// src/model/encryption.ts
var ENCRYPTION_LEVEL = 5;
function readEncryption({ isSealed, encryptionPhase }) {
  return isSealed === true || encryptionPhase === "switched" ? "on" : encryptionPhase ?? "off";
}
var isSwitching = (network) => ["accepting", "sending"].includes(readEncryption(network));
var NAMES_SHOWN_MAX = 5;
function listNames(noun, names) {
  return `${noun}${names.length === 1 ? "" : "s"} ${listSome(names.toSorted(), NAMES_SHOWN_MAX)}`;
}

// src/model/multicast-limit.ts
var MULTICAST_OPTION = "shoal.multicast-mbit";

// src/model/network-options.ts
var OPTION_MTU = "com.docker.network.driver.mtu";
var OPTION_VNI_LIST = "com.docker.network.driver.overlay.vxlanid_list";
var OPTION_ENCRYPTED = "encrypted";

// src/model/problem-texts.ts
var PROBLEM_TABLES = [];
var codeOf = (key) => key.split("/")[0] ?? key;
function defineProblems(rows) {
  PROBLEM_TABLES.push(rows);
  return (key, ...[fields]) => {
    return { code: codeOf(key), ...rows[key](fields) };
  };
}
var NOTICE_LINKS = /* @__PURE__ */ new Map();
function withLinks(links, rows) {
  for (const key of Object.keys(rows)) NOTICE_LINKS.set(codeOf(key), links);
  return rows;
}
var PODMAN_SOCKET_ON = "systemctl enable --now podman.socket";
var LOSSY_LINKS = "check the cables, switches and rate limits on that path; 'ip -s link' on both nodes counts errors and drops";
var MOVE_SERVICES = "run 'shoal service update --network-add NEW SERVICE' for all services of the old one, then 'shoal service update --network-rm OLD SERVICE', and finally 'shoal network rm OLD'";
var FREE_SPACE = "free some space, or move the data directory (--data-dir)";
var READ_WARNINGS = "if this persists, read the agent's log: 'journalctl -u shoal -p warning'";
var FEWER_ENDPOINTS = "put fewer endpoints on the networks of this node";
var LARGER_MAPS = "raise --kernel-flows on that node and reboot it";
var SHOW_FLOWS = "'shoal flows --open' shows which clients have open flows";
var SHOW_HOST = "see 'shoal host show' and the agent's log on this node";
var OTHER_PORT = {
  data: "choose another port with 'shoal swarm init --data-path-port PORT'",
  gossip: "set --gossip-port",
  control: "give another port in --listen-addr"
};
var CERTIFICATES = {
  node: {
    name: "the node's certificate",
    remedy: "let the agent reach a manager that has a quorum, which renews it"
  },
  root: {
    name: "the swarm's root certificate",
    remedy: "run 'shoal swarm ca --rotate' on a manager"
  },
  api: {
    name: "the certificate of --tls-cert",
    remedy: "replace the file, then run 'shoal reload'"
  }
};
var EGRESS_LOSSES = {
  sent: "do not reach the host's bridge",
  received: "do not leave the host",
  unmasqueraded: "leave the host without masquerading",
  answered: "get replies that the host does not forward"
};
var ownLink = ({ name, address }) => `the link ${name}, with this node's address ${address},`;
var freeSpace = ({ path, freeBytes }) => `the file system of ${path} has ${Math.floor(freeBytes / 2 ** 20)} MiB free`;
var freeInodes = ({ path, freeInodes: count }) => ({
  text: `the file system of ${path} has ${count} inodes left, and each new file needs one`,
  remedy: `delete files to free inodes, or move the data directory (--data-dir); 'df -i ${isPlainPath(path) ? path : "FOLDER"}' on that node names the file system`
});
var isPlainPath = (path) => /^\/[\w./-]*$/.test(path);
var grown = ({ amount, span }) => `${amount} in the last ${span}`;
var at = ({ address }) => address === void 0 ? "" : ` at ${address}`;
var unencrypted = ({ network, node: node2 }) => `network ${network} cannot be encrypted, because node ${node2}`;
var switchOf = (networks) => networks.length > 0 ? `the encryption of ${listNames("network", networks)}` : "the last change of encryption";
var unserved = (ports2) => `the proxy accepts connections to ${ports2.map(({ port: port2, service }) => `${port2}/tcp (published by ${service})`).join(", ")}, but reaches no task`;
var brokenNft = (error2) => `nft cannot load rules (${error2})`;
var withoutFirewall = ({ fallback, nftError }) => `${nftError === void 0 ? "neither nftables nor iptables is installed" : `${brokenNft(nftError)} and iptables is not installed`}, so ${fallback === "old_rules" ? "the remaining firewall rules cannot be updated or restored, and new tasks may lack egress and have their unpublished ports open on the ingress network" : "tasks can forge overlay traffic through the data port, unpublished ports are open on the ingress network, and tasks have no egress"}`;
var installFirewall = ({ nftError }) => nftError === void 0 ? "install the package nftables" : "reinstall the package nftables, or install the package iptables if the kernel lacks nftables";
var retriedAfter = (missingTool) => `${missingTool === void 0 ? "fix that cause" : `install ${missingTool}`}; the agent retries within a minute`;
var turnOff = (link, features) => `run 'ethtool -K ${link} ${features}' on this node, and make that permanent`;
var createProblem = defineProblems({
  // The node's membership and its stored state
  "swarm_state/inactive": (f) => ({
    severity: "note",
    text: "is not part of a swarm",
    remedy: `run 'shoal swarm init', or the command that 'shoal swarm join-token worker' prints on a manager; but if this node was a member, first check that ${f.dataDir} is the right data directory`
  }),
  "swarm_state/locked": () => ({ text: "is locked", remedy: "run 'shoal swarm unlock'" }),
  "swarm_state/pending": (f) => ({
    text: `is not active in its swarm: ${f.error || "it is connecting"}`,
    remedy: "wait a few seconds, then read the agent's log"
  }),
  "swarm_state/removed": () => ({
    text: "this node was removed from the swarm",
    remedy: "run 'shoal swarm leave', and join again"
  }),
  "swarm_state/damaged_worker": (f) => ({
    text: f.cause,
    remedy: "restore it from a backup and restart the agent, or run 'shoal swarm leave' and join again"
  }),
  "swarm_state/damaged_manager": (f) => ({
    text: f.cause,
    remedy: `if the swarm has other managers, run 'shoal swarm leave --force' and join again; otherwise run ${f.isStoreIntact ? "'shoal swarm init --force-new-cluster'" : "'shoal snapshot restore FILE', or restore the data directory from a backup and restart the agent"}`
  }),
  state_differs: (f) => ({
    text: `this manager's replicated state differs from that of ${f.others.join(", ")}`,
    remedy: `run 'shoal node demote ${f.nodeId}', and 'shoal node promote ${f.nodeId}' when it is a worker`
  }),
  node_cloned: (f) => ({
    text: f.isOriginal ? `a clone at ${f.active} runs as node ${f.name}, and the original at ${f.refused} has given way` : `two hosts have the identity of node ${f.name}: the one at ${f.active} runs, and the one at ${f.refused}, which may be the original, has given way`,
    remedy: `to keep the host at ${f.refused}, stop the agent at ${f.active} and then start the other; to keep the one at ${f.active}, run 'systemctl restart shoal' there. The log at ${f.refused} says how to give a host a new identity`
  }),
  "state_differs/split": (f) => ({
    text: `the swarm is split into two independent sides: the manager at ${f.address} runs it too, ${f.isNewer ? "after" : "without"} the latest recovery`,
    remedy: "decide which side continues; on each manager of the other one run 'shoal swarm leave --force', and join again"
  }),
  "unused_state/store": (f) => ({
    text: `${f.dataDir} holds a manager's state, although the node is not part of a swarm`,
    remedy: "run 'shoal swarm init --force-new-cluster' to resume that swarm, or a plain init or join to abandon it; both move the old files to the subdirectory set-aside, which you can then delete"
  }),
  "unused_state/set_aside": (f) => ({
    text: `the state of a former swarm was moved to ${f.folder}`,
    remedy: "it contains keys and secrets that the current unlock key may not protect, so delete it when it is no longer needed"
  }),
  damaged_file: (f) => ({
    text: f.error,
    remedy: "start the agent: 'shoal status' then shows how to fix this"
  }),
  // The agent and its host
  "requirement/root": () => ({ text: "the agent must run as root", remedy: "start it with sudo" }),
  "requirement/capability": (f) => ({
    text: `the agent lacks ${f.missing.join(" and ")}`,
    remedy: "grant it, or run the agent outside this container"
  }),
  "requirement/tun": (f) => ({
    text: `${f.path} does not exist`,
    remedy: "load the tun module (modprobe tun)"
  }),
  "requirement/command": (f) => ({
    text: `the command '${f.name}' is missing`,
    remedy: `install ${f.packageName}`
  }),
  "requirement/state_file": (f) => ({
    text: `${f.path} is corrupt`,
    remedy: "restore it from a backup, or delete it to start without a swarm"
  }),
  configuration: (f) => ({ text: f.error, remedy: "correct the configuration" }),
  "label_ignored/agent": (f) => ({
    text: f.warning,
    remedy: "correct the agent's configuration, and run 'shoal reload'"
  }),
  native_missing: (f) => ({
    text: `the agent was built without ${f.missing.join(", ")}, and its portable fallbacks are slower and need more memory`,
    remedy: "install g++ where Shoal was built, run 'npm run build' there, and install the result"
  }),
  runtime_unsupported: (f) => ({
    text: `the agent runs on Node ${f.major}, which reached its end of life on ${f.end}`,
    remedy: "run 'shoal node upgrade' from a current release, or with a current Node first in PATH"
  }),
  descriptor_limit: (f) => ({
    text: `the agent may open only ${f.limit} files, which limits the flows of published ports`,
    remedy: `raise its hard limit to ${f.wanted} (LimitNOFILE= in a systemd unit, --ulimit nofile in a container)`
  }),
  "disk_full/space": (f) => ({ text: freeSpace(f), remedy: FREE_SPACE }),
  "disk_full/low": (f) => ({ severity: "warning", text: freeSpace(f), remedy: FREE_SPACE }),
  "disk_full/inodes": freeInodes,
  "disk_full/few_inodes": (f) => ({ severity: "warning", ...freeInodes(f) }),
  "disk_full/quota": (f) => ({
    text: `${freeSpace(f)}, but its inodes or the quota are used up`,
    remedy: FREE_SPACE
  }),
  "disk_full/paused": () => ({
    text: "the manager's disk is full, and its writes are paused",
    remedy: "free space or inodes on the file system of the data directory; the manager then continues automatically"
  }),
  disk_unwritable: (f) => ({
    text: `${f.path} cannot be written (${f.errno})`,
    remedy: "check its permissions, its mount options and the kernel's log"
  }),
  ...withLinks((id) => ({ causes: [`disk ${id}`] }), {
    disk_slow: (f) => ({
      text: `an fsync in ${f.path} takes ${Math.round(f.flushMs)} ms`,
      remedy: "move the data directory to a faster or less busy disk, especially on managers"
    })
  }),
  ...withLinks((id) => ({ causes: [`clock ${id}`] }), {
    "clock_skew/manager": (f) => ({
      text: `the clock of this node is ${f.span} ${f.isAhead ? "ahead of" : "behind"} the manager's`,
      remedy: "synchronize both with NTP"
    }),
    "clock_skew/managers": (f) => ({
      text: `the clock of this manager is ${f.span} ${f.isAhead ? "ahead of" : "behind"} the other managers'`,
      remedy: "synchronize all managers with NTP"
    }),
    "clock_skew/certificate": (f) => ({
      severity: "failure",
      text: `${CERTIFICATES[f.use].name} becomes valid only in ${f.span}`,
      remedy: `synchronize the clock with NTP; if it is right, ${CERTIFICATES[f.use].remedy}`
    })
  }),
  "certificate_expiry/expired": (f) => ({
    severity: "failure",
    text: `${CERTIFICATES[f.use].name} expired ${f.span} ago`,
    remedy: `if the clock is right, ${CERTIFICATES[f.use].remedy}`
  }),
  "certificate_expiry/soon": (f) => ({
    text: `${CERTIFICATES[f.use].name} expires in ${f.span}`,
    remedy: CERTIFICATES[f.use].remedy
  }),
  "host_state/missing": (f) => ({
    text: `the ${f.name} (${f.owner}) ${f.isOutdated ? "cannot be updated" : "is missing"} (${f.error})`,
    remedy: retriedAfter(f.missingTool)
  }),
  "policy_unenforced/reach": (f) => ({
    severity: "warning",
    text: `the current shoal.reach of service ${f.service} is not enforced, so its tasks may reach more than it allows (${f.error})`,
    remedy: retriedAfter(f.missingTool)
  }),
  "egress_failing/unrestrictable": (f) => ({
    severity: "warning",
    text: `tasks of service ${f.service} have no egress, because its shoal.reach cannot be enforced`,
    remedy: `install the package nftables; if this stays for a minute, run 'shoal service update --force ${f.service}', which reports the cause`
  }),
  "host_state/no_nftables": ({ gap: { nftError } }) => ({
    severity: "note",
    text: `${nftError === void 0 ? "nftables is not installed" : brokenNft(nftError)}, so unpublished ports are open on the ingress network, to its tasks and to this host's users`,
    remedy: `${nftError === void 0 ? "install the package nftables" : "reinstall the package nftables, or boot a kernel that has nftables"}; the agent applies its rules within a minute`
  }),
  "data_port_open/no_firewall": ({ gap }) => ({
    text: withoutFirewall(gap),
    remedy: `${installFirewall(gap)}; the agent applies its rules within a minute`
  }),
  "data_port_open/lab": ({ gap }) => ({
    severity: "note",
    text: withoutFirewall(gap),
    remedy: `this lab is isolated, so only its own tasks are affected; to get the rules of a real host, ${installFirewall(gap)}`
  }),
  "host_state/contested": (f) => ({
    text: `another program keeps undoing the ${f.name} (${f.owner}), so the agent restores it less often`,
    remedy: "find it with 'ip monitor' or 'nft monitor', and configure it to ignore Shoal's interfaces and rules"
  }),
  // Engines and tasks
  ...withLinks(() => ({ explains: ["engine"] }), {
    "engine_missing/none": () => ({
      severity: "note",
      text: "no container engine was found: only tasks of the image 'host' run here",
      remedy: `install Docker or podman, which also needs '${PODMAN_SOCKET_ON}', or set --engine-socket to its socket or to none`
    }),
    "engine_missing/away": (f) => ({
      text: `the container engine at ${f.socketPath} does not answer`,
      remedy: "start it, restart it if it hangs, or correct --engine-socket"
    })
  }),
  engine_old: (f) => ({
    text: `the container engine has API ${f.apiVersion}, and ignores newer options of tasks`,
    remedy: `upgrade it to API 1.${f.wantedMinor} (Docker 20.10) or later`
  }),
  engine_untested: (f) => ({
    text: `has ${f.name} ${f.version.slice(0, 40)}, with which this release of Shoal was not tested`,
    remedy: `if containers misbehave, try a tested version: ${f.tested.join(", ")}`
  }),
  host_runtime_failed: (f) => ({
    text: `cannot run tasks of the image 'host' (${f.error})`,
    remedy: "correct that, and restart the agent"
  }),
  ...withLinks((id) => ({ causes: ["quorum", `node ${id}`] }), {
    "task_blocked/waiting": (f) => ({
      text: `task ${f.task} is ${f.lacks}`,
      remedy: ""
    }),
    "task_blocked/socket": (f) => ({
      text: `task ${f.task} has lost the agent's socket (${f.error})`,
      remedy: `replace the task with 'shoal service update --force ${f.service}' on a manager`
    })
  }),
  cdi_invalid: (f) => ({
    text: `the CDI file ${f.path} is ignored (${f.error})`,
    remedy: "generate it again, or remove it"
  }),
  image_copy: (f) => ({
    text: `the image of service ${f.service} could not be replicated to all nodes that store it for failover (${f.error})`,
    remedy: "correct that cause, and deploy the stack again"
  }),
  // Links, addresses and networks
  ...withLinks(
    (id, { self, nodes }) => ({
      // To a node without its link, all others look lost.
      explains: id === self.id ? ["quorum", `node ${id}`, ...nodes.map((node2) => `lost ${node2.id}`)] : [`node ${id}`, `lost ${id}`]
    }),
    {
      "link_down/gone": (f) => ({
        text: `${ownLink(f)} no longer exists`,
        remedy: `plug the device in again, or start the program that creates ${f.word}`
      }),
      "link_down/down": (f) => ({
        text: `${ownLink(f)} is down`,
        remedy: `run 'ip link set ${f.word} up' on that node`
      }),
      "link_down/no_carrier": (f) => ({
        text: `${ownLink(f)} has no carrier`,
        remedy: `check the cable and the switch's port; 'ip link show ${f.word}' on that node shows the state`
      }),
      "link_down/no_address": (f) => ({
        text: `the link ${f.name} has lost this node's address ${f.address}`,
        remedy: `renew the DHCP lease, or run 'ip address add ${f.lostCidr} dev ${f.word}' on that node`
      })
    }
  ),
  "duplicate_address/host": (f) => ({
    text: `${f.address} is also used by ${f.mac ? `the host with MAC ${f.mac}` : "another host"}`,
    remedy: "give one of the hosts another address, and keep static addresses out of DHCP ranges"
  }),
  "duplicate_address/endpoints": () => ({
    text: "overlay endpoints share an address, and the newer ones are ignored",
    remedy: "after a restore, start the agents that are down; otherwise compare 'shoal network attachments' on the nodes, and attach the newer endpoint again"
  }),
  "subnet_overlap/network": (f) => ({
    text: `network ${f.name} (${f.subnet}) overlaps ${f.other}, so its tasks cannot reach those addresses`,
    remedy: `if nothing uses it, run 'shoal network rm ${f.name}'; otherwise create a new network, without or with another --subnet, and ${MOVE_SERVICES}`
  }),
  "subnet_overlap/ingress": (f) => ({
    text: `network ${f.name} (${f.subnet}) overlaps ${f.other}, so tasks with published ports cannot reach those addresses, and their ports may fail`,
    remedy: "run 'shoal network move-ingress' on a manager"
  }),
  "subnet_overlap/nearby": (f) => ({
    severity: "note",
    text: `the host's own network may extend over ${f.site}, which contains ${listNames("network", f.names)}; tasks cannot reach outside hosts in those subnets`,
    remedy: `if tasks need such hosts, run 'shoal network move-ingress' for the ingress network; for another, create a new one and ${MOVE_SERVICES}`
  }),
  "subnet_overlap/bridge": (f) => ({
    text: `the bridge ${f.name} has the subnet ${f.subnet}, which overlaps ${f.other}`,
    remedy: "drain this node, and restart its agent, with --outside-subnet if you want to choose the new one"
  }),
  "multicast_limit/datagrams": (f) => ({
    text: `multicast and broadcast UDP on network ${f.network} exceeded ${f.mbit} Mbit/s on this node, and the excess was dropped`,
    remedy: `send less, or create the network with a higher --opt ${MULTICAST_OPTION}`
  }),
  "multicast_limit/frames": (f) => ({
    text: `broadcasts other than UDP on network ${f.network} exceeded ${f.perSecond} frames per second on this node, and the excess was dropped`,
    remedy: `find the sender with 'shoal capture --network ${f.network} --for 10s'`
  }),
  "no_egress/no_link": () => ({ text: "tasks have no egress interface", remedy: SHOW_HOST }),
  "no_egress/lost": (f) => ({
    text: `tasks have no egress: their connections to ${f.address} ${EGRESS_LOSSES[f.stage]}${f.drop ? `; the firewall drops them ${f.drop.place}` : ""}`,
    remedy: f.drop?.remedy ?? SHOW_HOST
  }),
  // Encryption
  unencrypted_path: (f) => ({
    text: `traffic of ${listNames("network", f.networks)} uses public addresses without encryption, between ${f.address} and ${listNames("peer", f.peers)}`,
    remedy: "run 'shoal swarm update --require-encryption' on a manager, or give the nodes private data path addresses"
  }),
  "encryption_incomplete/own_driver": (f) => ({
    text: `this node cannot use ${listNames("network", f.networks)}, because its packet driver has no encryption`,
    remedy: "start the agent with --data-path-driver portable"
  }),
  "encryption_incomplete/own_vteps": (f) => ({
    text: `the static VTEPs of ${listNames("network", f.networks)} are ignored, because they cannot encrypt`,
    remedy: "remove them from static-vteps"
  }),
  "encryption_incomplete/old_node": (f) => ({
    text: `${unencrypted(f)} runs ${f.version}, which cannot switch a network`,
    remedy: "upgrade that node"
  }),
  "encryption_incomplete/driver": (f) => ({
    text: `${unencrypted(f)} has a packet driver without encryption`,
    remedy: "start its agent with --data-path-driver portable"
  }),
  "encryption_incomplete/vtep": (f) => ({
    text: `${unencrypted(f)} has a static VTEP in it`,
    remedy: `remove VNI ${f.vni} from its static-vteps`
  }),
  "encryption_incomplete/waiting": (f) => ({
    text: `${switchOf(f.networks)} waits for ${listNames("node", f.nodes)}`,
    remedy: "if this lasts, read the log of that agent, or remove its node"
  }),
  "encryption_incomplete/in_progress": (f) => ({
    text: `${switchOf(f.networks)} is in progress`,
    remedy: "wait a few seconds"
  }),
  // Trust between nodes
  claim_rejected: (f) => ({
    text: `rejected ${f.what} ${listNames("node", f.nodes)}`,
    remedy: "a node is compromised, or cannot reach the managers: check 'shoal node ls', and remove a node that you no longer control with 'shoal node rm --force NODE'"
  }),
  "trust_incomplete/off": (f) => ({
    text: `any node can still claim any service's traffic, because verification is waiting for ${listNames("node", f.nodes)}`,
    remedy: "it starts when all nodes are ready and run 0.8 or later: upgrade, start or remove those"
  }),
  "trust_incomplete/legacy": (f) => ({
    text: `the release on ${listNames("node", f.nodes)} does not verify the claims of other nodes`,
    remedy: "upgrade to 0.8 or later"
  }),
  // The data process and its tables
  ...withLinks((id) => ({ explains: [`node ${id}`] }), {
    "data_process_down/ended": () => ({
      text: "the data process has exited, and the agent is restarting it",
      remedy: READ_WARNINGS
    }),
    "data_process_down/stopped": (f) => ({
      text: `the data process (pid ${f.pid}) is stopped`,
      remedy: `run 'kill -CONT ${f.pid}' on that node; otherwise the agent replaces it within 30 s`
    }),
    "data_process_down/frozen": (f) => ({
      text: `the data process (pid ${f.pid}) does not answer`,
      remedy: `the agent replaces it within 30 s; ${READ_WARNINGS}`
    }),
    "data_process_down/crashing": (f) => ({
      severity: "warning",
      text: `the data process has crashed ${f.count} times in 10 min`,
      remedy: READ_WARNINGS
    })
  }),
  "kernel_path_off/failed": (f) => ({
    text: `packets take the slower ${f.driver} driver (${f.reason})`,
    remedy: "run 'systemctl restart shoal' on that node"
  }),
  "kernel_path_off/full": (f) => ({
    text: `packets take the slower ${f.driver} driver, because an eBPF map is full`,
    remedy: LARGER_MAPS
  }),
  "kernel_path_off/ipsec": (f) => ({
    severity: "note",
    text: `packets take the slower ${f.driver} driver (${f.reason})`,
    remedy: "list the IPsec policies with 'ip xfrm policy' on that node, and remove those that it does not need"
  }),
  "table_full/flows": (f) => ({
    text: `the flow table was full, so new flows may be dropped when idle: ${grown(f)}`,
    remedy: `${LARGER_MAPS}, or spread the clients over more nodes; ${SHOW_FLOWS}`
  }),
  "table_full/entries": (f) => ({
    text: `an overlay forwarding table rejected entries: ${grown(f)}`,
    remedy: `${FEWER_ENDPOINTS}; if its --kernel-flows is below 131072, raise that and reboot it`
  }),
  "table_full/clients": (f) => ({
    text: `the proxy was at its flow limit, and refused clients: ${grown(f)}`,
    remedy: `spread the clients over more nodes; more open files help only if the agent may open fewer than 148480, or 66560 for UDP; ${SHOW_FLOWS}`
  }),
  "table_full/records": (f) => ({
    text: `${f.count} entries do not fit the overlay's tables`,
    remedy: FEWER_ENDPOINTS
  }),
  "table_full/backends": (f) => ({
    severity: "warning",
    object: { kind: "port", name: f.name },
    text: `${f.refusedBackends} tasks of ${f.serviceName} exceed the load balancer's backend limit for ${f.key}, and receive no traffic`,
    remedy: `run fewer tasks with 'shoal service scale ${f.serviceName}=N'`
  }),
  "table_full/kernel": (f) => ({
    text: f.table === "conntrack" ? "the host's conntrack table is full, so the kernel drops new connections" : `the host's ${f.table} neighbour table is full, so the kernel drops packets to further hosts on its links`,
    remedy: `run 'sysctl -w ${f.sysctl}=${2 * f.max}' on that node, and make that permanent`
  }),
  flows_uncounted: () => ({
    text: "a flow counter table was full within the last hour, so 'shoal flows' and 'shoal policy suggest' miss some flows",
    remedy: "look for a port scan or for many short-lived attachments with 'shoal flows --swarm'; rules are still enforced"
  }),
  // Ports
  "port_taken/in_use": (f) => ({
    text: `port ${f.port}/${f.protocol} is in use on this node${at(f)} by ${f.holder}`,
    remedy: "stop it, or publish another port"
  }),
  "port_taken/refused": (f) => ({
    text: `port ${f.port}/${f.protocol} cannot be opened${at(f)}: ${f.errno}`,
    remedy: ""
  }),
  /** The list of problems names the service with one of the two cases above. */
  "port_taken/published": (f) => ({
    object: { kind: "port", name: f.name },
    text: `${f.key} of ${f.serviceName} is not open: ${f.cause}`,
    remedy: `free the port, or publish another with 'shoal service update --publish-rm TARGET --publish-add PORT:TARGET ${f.serviceName}'`
  }),
  "port_taken/vxlan": (f) => ({
    text: `${f.port}/udp is taken by the vxlan device ${f.device}`,
    remedy: `delete the device, or ${OTHER_PORT.data}`
  }),
  "port_taken/agent": (f) => ({
    text: `${f.key} is taken by ${f.holder}`,
    remedy: `stop it (an engine in swarm mode: 'docker swarm leave'), or ${OTHER_PORT[f.use]}`
  }),
  ...withLinks((id) => ({ explains: [`firewall ${id}`] }), {
    "published_port_unserved/blocked": (f) => ({
      text: `the host's firewall drops the proxy's connections to tasks (port ${f.ports.join(", ")}), so published ports fail for the clients that it serves`,
      remedy: `add a firewall rule to accept output on ${f.link}`
    }),
    "published_port_unserved/traced": (f) => ({
      text: `${unserved(f.ports)}: the firewall drops its packets on shoal-ingress ${f.drop.place}`,
      remedy: f.drop.remedy
    }),
    "published_port_unserved/unknown": (f) => ({
      text: unserved([f]),
      remedy: `run 'shoal trace ${f.service}:${f.port} --published' on this node`
    })
  }),
  docker_user: (f) => ({
    text: `the chain DOCKER-USER (${f.program}) would close ${f.ports.join(", ")} to some or all clients under Docker, but Shoal's published ports pass INPUT, which admits them`,
    remedy: f.commands === void 0 ? "repeat the rules of DOCKER-USER in INPUT for these ports" : `run '${f.commands}', and save the rules`
  }),
  // Probes between two nodes. A text does not name the other end, so that equal ones can be merged.
  "port_blocked/outgoing": (f) => ({
    text: `its firewall blocks outgoing packets to ${f.what}${f.drop ? ` ${f.drop.place}` : ""}`,
    remedy: f.drop?.remedy ?? `allow ${f.key} in its output rules`
  }),
  "port_blocked/no_route": (f) => ({
    text: `has no route for ${f.what}`,
    remedy: "add a route, or let the other node advertise a reachable address"
  }),
  "port_blocked/unwatched": (f) => ({
    text: `${f.what} accepts no connection (${f.errno})`,
    remedy: `check that the host and its agent are running, and that firewalls allow ${f.key}`
  }),
  "port_blocked/failing": (f) => ({
    text: `${f.what} passes the firewall, but connections fail`,
    remedy: `check the return path to the clients, and run 'shoal trace ${f.service}:${f.port} --published' on this node`
  }),
  "port_blocked/refused": (f) => ({
    text: `${f.what} refuses connections`,
    remedy: "check the listen address, and read the agent's log"
  }),
  "port_blocked/replies": (f) => ({
    text: `${f.what} receives requests, but its replies are lost`,
    remedy: "allow established connections in the firewalls, and check the return route"
  }),
  "port_blocked/incoming": (f) => ({
    text: `${f.what} reaches the host, whose firewall blocks it${f.drop ? ` ${f.drop.place}` : ""}`,
    remedy: (f.drop?.remedy ?? `allow it there, as with 'ufw allow ${f.key}' or 'firewall-cmd --add-port=${f.key}'`) + (f.isForNodes ? "; on a public host, limit the rule to the nodes' addresses" : "")
  }),
  "port_blocked/lost": (f) => ({
    text: `${f.what} is lost before it reaches the host`,
    remedy: `allow ${f.key} in this direction in routers, security groups and the sender's firewall`
  }),
  "port_blocked/path": (f) => ({
    text: f.reason,
    remedy: "run 'shoal doctor' on a manager to find the direction"
  }),
  vmware_nsx: (f) => ({
    text: `${f.what} is lost on a path through VMware, where NSX takes this port for itself`,
    remedy: "unless a firewall drops it, create the swarm with another port: 'shoal swarm init --data-path-port 7789'"
  }),
  nat: () => ({
    text: "is behind NAT, and reached by hole punching or through relays",
    remedy: "if you need direct VXLAN paths, forward its ports and advertise the public address"
  }),
  "path_mtu/adapted": (f) => ({
    severity: "warning",
    text: `the path drops packets above ${f.mtuBytes} bytes; overlays adapt to that`,
    remedy: `raise the MTU of the links in between, or set that of ${f.link} to ${f.mtuBytes}`
  }),
  "path_mtu/lost": (f) => ({
    severity: "failure",
    text: `small overlay packets arrive, those of ${f.fullBytes} bytes do not`,
    remedy: `raise the MTU of the links in between, or lower that of ${f.link}`
  }),
  overlay_broken: () => ({
    text: "its overlay packets do not arrive",
    remedy: "compare paths and counters.drops in 'shoal status --json' on both nodes, and see 'shoal fault ls'"
  }),
  checksum_offload: (f) => ({
    text: `overlay packets are damaged or lost if ${f.link} computes their checksums`,
    remedy: turnOff(f.link, "tx off")
  }),
  segmentation_offload: (f) => ({
    text: `overlay packets are damaged or lost if ${f.link} segments them: small requests pass, bulk transfers crawl`,
    remedy: turnOff(
      f.link,
      "tx-udp_tnl-segmentation off tx-udp_tnl-csum-segmentation off tx-udp-segmentation off"
    )
  }),
  "packet_loss/probes": () => ({
    text: "half or more of its overlay packets are damaged or lost",
    remedy: LOSSY_LINKS
  }),
  uplink_unused: (f) => ({
    text: "has several default routes, but would stay offline if the preferred one dropped packets silently",
    remedy: `to fail over between them, add "uplinks": "${f.names}" to /etc/shoal/agent.json, and restart the agent; traffic between nodes then bypasses a full-tunnel VPN, unless you list the VPN's interface instead`
  }),
  // What `shoal doctor` could not examine
  "node_unreachable/doctor": (f) => ({
    text: `does not answer (${f.error})`,
    remedy: "run 'shoal doctor' on that host"
  }),
  "not_checked/error": (f) => ({
    text: `${f.check} not checked (${f.error})`,
    remedy: "fix that cause, and try again"
  }),
  "not_checked/older": () => ({ text: "runs an older version of shoal", remedy: "upgrade it" }),
  "not_checked/no_watch": (f) => ({
    text: `cannot capture the probe packets that test its firewall (${f.error})`,
    remedy: "try again in a minute; the agent needs CAP_NET_RAW"
  }),
  "not_checked/not_root": () => ({
    severity: "failure",
    text: "only root can examine a host whose agent does not answer",
    remedy: "run 'sudo shoal doctor'"
  }),
  "not_checked/no_results": (f) => ({
    severity: "failure",
    text: `has not returned the results of ${f.nodes} (${f.error})`,
    remedy: "examine fewer nodes at once, with --nodes"
  }),
  "not_checked/worker": () => ({
    severity: "note",
    text: "is a worker, and sees only its own side of the paths",
    remedy: "run 'shoal doctor' on a manager"
  }),
  "not_checked/many_ports": (f) => ({
    severity: "note",
    text: `only ${f.probed} of its ${f.count} published ports are probed`,
    remedy: "try others with 'shoal trace SERVICE:PORT --published'"
  }),
  "not_checked/outgoing": (f) => ({
    severity: "note",
    text: `cannot probe ${f.what}: the sending node's firewall blocks outgoing packets ${f.drop.place}`,
    remedy: "test this published port by connecting to it from a machine outside the swarm"
  })
});
var formatProblem = ({ text: text2, remedy }) => remedy === "" ? text2 : `${text2}: ${remedy}`;

// src/control/store/core/confirmations.ts
function nextEncryptionStep(state, secrets = secretsOf(state)) {
  return change(state, "secrets", ONLY_ROW, { ...secrets, encryptionStep: state.version + 1 });
}
var isUp = ({ state }) => state !== "down";
function unconfirmedNodes(state) {
  const { encryptionStep } = secretsOf(state);
  if (encryptionStep === void 0) return [];
  return [...state.rows("node")].filter(
    ({ description }) => description.encryption?.step !== encryptionStep
  );
}

// src/control/store/core/routes.ts
function blockOf(block, text2) {
  const cidr = parseCidr(block);
  return cidr === void 0 ? [] : [{ cidr, text: text2 }];
}
function blocksOfNode({ hostname, address, routes = [] }) {
  const host = `${address}/${address.includes(":") ? 128 : 32}`;
  return [
    ...routes.flatMap((route) => blockOf(route, `the route ${route} of node ${hostname}`)),
    ...blockOf(host, `the address ${address} of node ${hostname}`)
  ];
}
function serverBlocks(hostname, surroundings) {
  const blocksOf = (role, addresses = []) => addresses.flatMap((one) => blockOf(`${one}/32`, `the ${role} ${one} of node ${hostname}`));
  return [
    ...blocksOf("gateway", surroundings?.gateways),
    ...blocksOf("DNS server", surroundings?.dnsServers)
  ].map((block) => ({ ...block, isServer: true }));
}
var parsedServers = /* @__PURE__ */ new WeakMap();
var parsed = /* @__PURE__ */ new WeakMap();
function underlayBlocks(state, nodes = [...state.rows("node")]) {
  const reservedSubnets = readLabel("shoal.reserved-subnets", clusterOf(state).spec.labels) ?? [];
  const blocks = reservedSubnets.flatMap((one) => blockOf(one, `the reserved subnet ${one}`));
  for (const node2 of nodes)
    blocks.push(
      ...entryOf(parsed, node2, () => blocksOfNode({ ...node2.description, address: node2.address }))
    );
  if (clusterLevel(state) >= SURROUNDINGS_LEVEL)
    for (const { description } of nodes)
      blocks.push(
        ...entryOf(
          parsedServers,
          description,
          () => serverBlocks(description.hostname, description.surroundings)
        )
      );
  return blocks;
}
function nearbyBlocks(state) {
  if (clusterLevel(state) < SURROUNDINGS_LEVEL) return [];
  const subnets = [...state.rows("node")].flatMap(
    ({ description }) => description.surroundings?.subnets ?? []
  );
  return [...new Set(subnets)].flatMap((subnet) => parseCidr(subnet) ?? []);
}
function subnetConflict({ spec, subnets }, blocks) {
  for (const { subnet } of subnets) {
    const cidr = parseCidr(subnet);
    const block = cidr && blocks.find((one) => overlaps(one.cidr, cidr));
    if (block === void 0) continue;
    const fields = { name: spec.name, subnet, other: block.text };
    const problem = createProblem(`subnet_overlap/${spec.ingress ? "ingress" : "network"}`, fields);
    return block.isServer ? { ...problem, severity: "warning" } : problem;
  }
  return void 0;
}

// src/control/store/core/crowded-pools.ts
function makeRoom2(state, pools) {
  const hasRoom = (avoided) => freeBlock(pools, [...pools.taken, ...avoided]) !== void 0;
  if (clusterLevel(state) < TRUST_LEVEL || hasRoom(pools.avoided)) return pools;
  const ranges = pools.defaultAddressPool.map(cidrOf);
  const weigh = (cidr) => ranges.some((range) => overlaps(range, cidr)) ? Number(subnetSize({ ...cidr, prefix: Math.min(cidr.prefix, pools.subnetSize) })) : 0;
  const widestFirst = [...state.rows("node")].map((node2) => ({
    node: node2,
    size: sumOf(underlayBlocks(state, [node2]), ({ cidr }) => weigh(cidr))
  })).sort((a, b2) => b2.size - a.size || compareText(a.node.id, b2.node.id)).map(({ node: node2 }) => node2);
  for (let ignored = 1; ignored < widestFirst.length; ignored *= 2) {
    const avoided = underlayBlocks(state, widestFirst.slice(ignored)).map(({ cidr }) => cidr);
    if (hasRoom(avoided)) return { ...pools, avoided };
  }
  return pools;
}

// src/control/store/core/gateways.ts
var HOSTNAME_CHARS_MAX = 255;
function listMembers(state) {
  return [...state.rows("node")].filter((node2) => !hasNodeLeft(node2)).sort(
    (a, b2) => compareText(a.description.hostname, b2.description.hostname) || compareText(a.id, b2.id)
  );
}
function withGateways(route, members2) {
  const preferences = /* @__PURE__ */ new Map();
  for (const [index2, selector] of route.via.entries())
    for (const { id, description } of selectNodes(selector, members2)) {
      if (preferences.has(id) || preferences.size === GATEWAYS_PER_ROUTE_MAX) continue;
      if (levelOf(description) >= NETWORK_ROUTES_LEVEL) preferences.set(id, index2);
    }
  return { ...route, gateways: [...preferences.keys()], preferences: [...preferences.values()] };
}
var gatewayIdsOf = (network) => new Set(network?.routes?.flatMap(({ gateways }) => gateways));
function putRoutedNetwork(state, network, atMs) {
  const stored = state.row("network", network.id);
  const changes = stored === network ? [] : [change(state, "network", network.id, network)];
  const key = gatewayKeyOf(network.id);
  const wanted = gatewayIdsOf(network);
  for (const nodeId of gatewayIdsOf(stored)) {
    const id = state.attachmentByKey(nodeId, key);
    if (id !== void 0 && !wanted.has(nodeId))
      changes.push(change(state, "attachment", id, void 0));
  }
  const plan = new AddressPlan(state, atMs);
  const added = [];
  for (const { id: nodeId, description } of state.pick("node", wanted)) {
    if (state.attachmentByKey(nodeId, key) !== void 0) continue;
    if (state.attachmentsOf(nodeId).size >= ATTACHMENTS_PER_NODE_MAX) continue;
    const name = description.hostname.slice(0, HOSTNAME_CHARS_MAX);
    try {
      const row = newAttachment(state, plan, network, { key, nodeId, name, aliases: [], atMs });
      added.push(change(state, "attachment", row.id, row));
    } catch (error2) {
      if (errorCode(error2) !== "SWARM_EXHAUSTED") throw error2;
      break;
    }
  }
  return added.length === 0 ? changes : [...changes, ...added, ...plan.changes()];
}
function attachGateways(state, { atMs }) {
  const networks = [...state.rows("network")].filter(({ routes }) => routes !== void 0).sort((a, b2) => compareText(a.id, b2.id));
  const members2 = networks.length === 0 ? [] : listMembers(state);
  const changes = networks.flatMap((network) => {
    const routes = (network.routes ?? []).map((route) => withGateways(route, members2));
    const isSame3 = JSON.stringify(routes) === JSON.stringify(network.routes);
    const row = isSame3 ? network : { ...touched(state, network, atMs), routes };
    return putRoutedNetwork(state, row, atMs);
  });
  return { id: "", changes };
}

// src/model/network-route-conflicts.ts
function findEnclosingSubnet(network, prefix) {
  return network.subnets.find(({ subnet }) => isPrefixWithin(prefix, subnet))?.subnet;
}
function findRouteConflict(networks) {
  const seen = /* @__PURE__ */ new Map();
  for (const network of networks) {
    const { name } = network.spec;
    for (const route of network.routes ?? []) {
      const { prefix } = route;
      const text2 = formatRoute(route);
      const earlier = seen.get(prefix);
      if (earlier !== void 0 && earlier.text !== text2)
        return `network ${earlier.name} routes ${earlier.text}, but network ${name} routes ${text2}`;
      seen.set(prefix, { name, text: text2 });
      for (const other of networks) {
        const subnet = findEnclosingSubnet(other, prefix);
        if (subnet !== void 0)
          return `network ${name} routes ${prefix}, which is inside the subnet ${subnet} of network ${other.spec.name}`;
      }
    }
  }
  return void 0;
}
var describeServiceConflict = (service, conflict) => `service ${service} would have conflicting routes: ${conflict}; use a separate service for each network, or change the route`;

// src/control/store/core/route-checks.ts
function checkRoutes(state, network, members2) {
  const stored = readRoutes(state.row("network", network.id) ?? {});
  const unchanged = new Set(stored.map(formatRoute));
  const changed = readRoutes(network).filter((route) => !unchanged.has(formatRoute(route)));
  if (changed.length === 0) return;
  const { name, ingress, internal } = network.spec;
  if (ingress)
    throw invalid(
      "the ingress network cannot have routes: declare them on a network of the service"
    );
  if (internal)
    throw invalid(
      `network ${name} is internal, so it cannot have routes: use a network that is not internal, and restrict its services with shoal.reach`
    );
  for (const route of changed) {
    checkPrefix(state, network, route.prefix);
    checkSourceAddress(route, members2);
  }
  if (stored.length === 0) for (const node2 of members2) checkNodeSupportsRoutes(node2, network);
  const services = [...state.rows("service")].filter((one) => one.pendingDelete !== true).filter(({ spec }) => networksOf(spec).some(({ target }) => target === network.id)).sort((a, b2) => compareText(a.id, b2.id));
  for (const { spec } of services) checkServiceRoutes(state, spec, network);
}
function checkPrefix(state, network, prefix) {
  const { name, ipv6: ipv62 } = network.spec;
  if (prefix.includes(":") && !ipv62)
    throw invalid(
      `network ${name} has no IPv6 subnet, so it cannot route ${prefix}: create the network with --ipv6, or with enable_ipv6 in a compose file`
    );
  const own2 = findEnclosingSubnet(network, prefix);
  if (own2 !== void 0)
    throw invalid(
      `${prefix} is inside the subnet ${own2} of network ${name} itself: create the network with another --subnet`
    );
  const ingress = ingressOf(state);
  const subnet = ingress && findEnclosingSubnet(ingress, prefix);
  if (subnet !== void 0)
    throw invalid(
      `${prefix} is inside the ingress subnet ${subnet}: add it to the swarm's label shoal.reserved-subnets, and run 'shoal network move-ingress'`
    );
}
function checkSourceAddress({ address }, members2) {
  if (address === void 0) return;
  const owner = members2.find(
    (node2) => [node2.address, node2.dataPathAddress].some((own2) => canonicalAddress(own2) === address)
  );
  if (owner !== void 0)
    throw invalid(
      `${address} belongs to node ${owner.description.hostname}, so it cannot float: leave out 'from' to use the gateway's own address`
    );
}
function checkNodeSupportsRoutes({ description }, network) {
  if (network.routes === void 0 || levelOf(description) >= NETWORK_ROUTES_LEVEL) return;
  throw precondition(
    `node ${description.hostname} runs ${description.engineVersion}, which would ignore the routes of network ${network.spec.name} and send their traffic through its own uplink: upgrade or remove the node`
  );
}
function checkIngressAgainstRoutes(state, ingress) {
  const [conflict] = [...state.rows("network")].flatMap((network) => findRouteConflict([network, ingress]) ?? []).sort();
  if (conflict !== void 0) throw invalid(`${conflict}: choose another --subnet`);
}
function checkServiceRoutes(state, spec, changed) {
  if (readLabel("shoal.http.proxy", spec.labels)) return;
  const networks = state.pick("network", new Set(networksOf(spec).map(({ target }) => target))).map((network) => network.id === changed?.id ? changed : network);
  const conflict = findRouteConflict(networks);
  if (conflict !== void 0) throw invalid(describeServiceConflict(spec.name, conflict));
}

// src/control/store/core/decide-routes.ts
function requireRoutes(text2) {
  const parsed2 = parseRoutes(text2);
  if ("error" in parsed2) throw invalid(parsed2.error);
  return parsed2.routes;
}
function setRoutes(state, { routes: _2, ...rest2 }, declared, atMs) {
  const members2 = listMembers(state);
  const routes = declared.map((route) => withGateways(route, members2));
  const network = { ...rest2, ...routes.length > 0 && { routes } };
  checkRoutes(state, network, members2);
  return { id: network.id, changes: putRoutedNetwork(state, network, atMs) };
}
function updateRoutes(state, { id, add, remove, replace, atMs }) {
  const network = existing(state, "network", id);
  const current = readRoutes(network);
  const byPrefix = new Map((replace ? [] : current).map((route) => [route.prefix, route]));
  for (const text3 of remove) {
    const parsed2 = parseRoutePrefix(text3.trim());
    if ("error" in parsed2) throw invalid(parsed2.error);
    if (!current.some(({ prefix }) => prefix === parsed2.prefix))
      throw invalid(
        `network ${network.spec.name} has no route to ${parsed2.prefix}: see its label ${ROUTES_LABEL} in 'shoal network inspect ${network.spec.name}'`
      );
    byPrefix.delete(parsed2.prefix);
  }
  for (const route of requireRoutes(add.join())) byPrefix.set(route.prefix, route);
  const text2 = Array.from(byPrefix.values(), formatRoute).join(", ");
  const { [ROUTES_LABEL]: label = "", ...labels } = network.spec.labels;
  if (text2 === label && text2 === current.map(formatRoute).join(", ")) return { id, changes: [] };
  const spec = { ...network.spec, labels: { ...labels, ...text2 && { [ROUTES_LABEL]: text2 } } };
  checkSpecSize(spec, "the routes of the network are too large: use fewer or shorter gateways");
  return setRoutes(state, { ...touched(state, network, atMs), spec }, requireRoutes(text2), atMs);
}

// src/control/store/core/network-spec.ts
var INGRESS_VNI = 4096;
var VNI_MAX = 2 ** 24 - 1;
var NAME5 = /^[a-zA-Z0-9](?:[-_]*[A-Za-z0-9])*$/;
var NAME_CHARS_MAX4 = 63;
var MTU_MIN_BYTES = 68;
var MTU_MAX_BYTES = 65535;
var ON = /* @__PURE__ */ new Set(["", "1", "t", "T", "true", "TRUE", "True"]);
var OFF = /* @__PURE__ */ new Set(["0", "f", "F", "false", "FALSE", "False"]);
function checkNetworkSpec(spec) {
  checkSpecSize(spec, "the description of the network is too large: use fewer or shorter labels");
  if (spec.name === "") throw invalid("name must be provided");
  if (spec.name.length > NAME_CHARS_MAX4)
    throw invalid(`name must be ${NAME_CHARS_MAX4} characters or fewer`);
  if (!NAME5.test(spec.name)) throw invalid("name must be valid as a DNS name component");
  if (spec.driver !== "" && spec.driver !== "overlay")
    throw invalid(
      `driver ${spec.driver} cannot make a network for the whole swarm: use the overlay driver`
    );
  if (spec.ipamDriver !== "" && spec.ipamDriver !== "default")
    throw invalid(`IPAM driver ${spec.ipamDriver} is unknown: use the default one`);
  if (spec.ingress && spec.attachable) throw invalid("ingress network cannot be attachable");
  if (spec.ingress && spec.internal) throw invalid("ingress network cannot be internal");
  return {
    ...mtuOf(spec.driverOptions[OPTION_MTU]),
    ...vniOf(spec.driverOptions[OPTION_VNI_LIST]),
    ...encryptionOf(spec.driverOptions[OPTION_ENCRYPTED])
  };
}
function encryptionOf(text2) {
  if (text2 === void 0 || OFF.has(text2)) return {};
  if (!ON.has(text2))
    throw invalid(`invalid value ${text2} of option ${OPTION_ENCRYPTED}: say true or false`);
  return { isEncrypted: true };
}
function mtuOf(text2) {
  if (text2 === void 0) return {};
  const mtuBytes = /^\d{1,5}$/.test(text2) ? Number(text2) : Number.NaN;
  if (!(mtuBytes >= MTU_MIN_BYTES && mtuBytes <= MTU_MAX_BYTES))
    throw invalid(
      `invalid MTU ${text2}: ${OPTION_MTU} must be a whole number from ${MTU_MIN_BYTES} to ${MTU_MAX_BYTES}`
    );
  return { mtuBytes };
}
function vniOf(text2) {
  if (text2 === void 0) return {};
  if (text2.includes(","))
    throw unsupported(`${OPTION_VNI_LIST} must name one VNI: all subnets of a network share it`);
  const vni = /^\d{1,8}$/.test(text2.trim()) ? Number(text2) : Number.NaN;
  if (!(vni >= 1 && vni <= VNI_MAX))
    throw invalid(`invalid VNI ${text2}: ${OPTION_VNI_LIST} must be a number from 1 to ${VNI_MAX}`);
  return { vni };
}
function lowestFreeVni(first, taken) {
  let vni = first;
  while (taken.has(vni)) vni++;
  return vni;
}

// src/control/store/core/decide-network.ts
var NETWORKS_MAX2 = 4096;
function createNetwork(state, command) {
  const { spec } = command;
  const { mtuBytes, vni: wantedVni, isEncrypted } = checkNetworkSpec(spec);
  const { requiresEncryption } = clusterOf(state);
  if (requiresEncryption && !isEncrypted && spec.driverOptions[OPTION_ENCRYPTED] !== void 0)
    throw invalid(`this swarm requires encryption: leave out the option ${OPTION_ENCRYPTED}`);
  const others = [...state.rows("network")];
  if (others.length >= NETWORKS_MAX2)
    throw exhausted("network", `the swarm has ${NETWORKS_MAX2} networks, and no room for more`);
  if (others.some((other) => other.spec.name === spec.name))
    throw refuse(
      { code: "SWARM_NAME_TAKEN", kind: "network", name: spec.name },
      `network with name ${spec.name} already exists`
    );
  const ingress = spec.ingress ? others.find((other) => other.spec.ingress) : void 0;
  if (ingress !== void 0) throw invalid(`ingress network (${ingress.id}) is already present`);
  const routes = clusterLevel(state) >= NETWORK_ROUTES_LEVEL ? requireRoutes(spec.labels[ROUTES_LABEL] ?? "") : [];
  const network = {
    id: command.id,
    ...newMeta(state, command.atMs),
    spec,
    vni: chooseVni(others, spec.ingress, wantedVni),
    subnets: allocateSubnets(
      spec,
      makeRoom2(state, poolsOf(state, routes)),
      listFormerSubnets(state, spec.name)
    ),
    ...mtuBytes === void 0 ? {} : { mtuBytes },
    ...(isEncrypted || requiresEncryption) && { isSealed: true },
    ...!spec.ingress && clusterLevel(state) >= MULTICAST_DEFAULT_LEVEL && { isMulticastDefault: true }
  };
  if (spec.ingress) checkIngressAgainstRoutes(state, network);
  if (routes.length > 0) return setRoutes(state, network, routes, command.atMs);
  return { id: network.id, changes: [change(state, "network", network.id, network)] };
}
function poolsOf(state, newRoutes = []) {
  const { defaultAddressPool, subnetSize: subnetSize2 } = clusterOf(state);
  return {
    defaultAddressPool,
    subnetSize: subnetSize2,
    ulaPrefix: secretsOf(state).ulaPrefix,
    taken: [...state.rows("network")].flatMap(
      ({ subnets }) => subnets.map(({ subnet }) => cidrOf(subnet))
    ),
    avoided: clusterLevel(state) >= 3 ? underlayBlocks(state).map(({ cidr }) => cidr) : [],
    nearby: nearbyBlocks(state),
    // A prefix that covers all pools, such as a default route, cannot be avoided.
    routed: [...newRoutes, ...[...state.rows("network")].flatMap(readRoutes)].filter(({ prefix }) => !defaultAddressPool.every((pool) => isPrefixWithin(pool, prefix))).map(({ prefix }) => cidrOf(prefix))
  };
}
function chooseVni(others, ingress, wanted) {
  const user = others.find((other) => other.vni === wanted);
  if (user !== void 0)
    throw invalid(`VNI ${wanted} is already used by network ${user.spec.name}`);
  const taken = new Set(others.map((other) => other.vni));
  return wanted ?? lowestFreeVni(ingress ? INGRESS_VNI : INGRESS_VNI + 1, taken);
}
function removeNetwork(state, command) {
  const network = findStoredNetwork(state, command.ref);
  checkUnused(state, network);
  return deleteNetwork(state, network);
}
function deleteNetwork(state, network) {
  const holders = [...new Set(state.addressesOn(network.id).values())].sort();
  const changes = holders.flatMap(
    (id) => state.row("attachment", id) === void 0 ? [] : [change(state, "attachment", id, void 0)]
  );
  changes.push(change(state, "network", network.id, void 0));
  if (state.row("cursor", network.id) !== void 0)
    changes.push(change(state, "cursor", network.id, void 0));
  const secrets = secretsOf(state);
  if (network.spec.ingress && secrets.ingressMade !== true)
    changes.push(change(state, "secrets", ONLY_ROW, { ...secrets, ingressMade: true }));
  return { id: network.id, changes };
}
function checkUnused(state, { id, spec }) {
  const inUse3 = (by) => refuse({ code: "SWARM_IN_USE", kind: "network", id, by }, `network ${id} is in use by ${by}`);
  const services = [...state.rows("service")].filter((service) => service.pendingDelete !== true).sort((a, b2) => a.id < b2.id ? -1 : 1);
  if (spec.ingress) {
    const dependent = services.find(
      ({ endpoint }) => endpoint.ports.some(({ publishMode }) => publishMode === "ingress")
    );
    if (dependent !== void 0)
      throw precondition(
        `ingress network cannot be removed because service ${dependent.id} depends on it`
      );
    return;
  }
  const user = services.find(
    (service) => networksOf(service.spec).some(({ target }) => target === id)
  );
  if (user !== void 0) throw inUse3(`service ${user.id}`);
  const [task] = [...state.addressesOn(id).values()].flatMap((userId) => taskOf2(state, userId) ?? []).sort();
  if (task !== void 0) throw inUse3(`task ${task}`);
}
function taskOf2(state, userId) {
  const attachment = state.row("attachment", userId);
  if (attachment === void 0 || taskIdOfRouteKey(attachment.key) !== void 0) return void 0;
  if (isGatewayAttachment(attachment)) return void 0;
  const taskId = taskIdOfKey(attachment.key);
  if (taskId === void 0) return userId;
  const task = state.row("task", taskId);
  const isEnding = task === void 0 || compareTaskStates(task.desiredState, "running") > 0;
  const service = task && state.row("service", task.serviceId);
  return isEnding || service?.pendingDelete === true ? void 0 : taskId;
}
function findStoredNetwork(state, ref) {
  const exact = state.row("network", ref);
  if (exact !== void 0) return exact;
  const all = [...state.rows("network")];
  const named = all.find((network) => network.spec.name === ref);
  if (named !== void 0) return named;
  const matches = ref === "" ? [] : all.filter((network) => network.id.startsWith(ref));
  if (matches.length > 1)
    throw refuse(
      { code: "SWARM_AMBIGUOUS", kind: "network", ref, count: matches.length },
      `network ${ref} is ambiguous: ${matches.length} ids begin so`
    );
  if (matches[0] === void 0) throw notFound("network", ref);
  return matches[0];
}
function createAttachment(state, command) {
  const { request, nodeId } = command;
  const node2 = existing(state, "node", nodeId);
  const network = findStoredNetwork(state, request.network);
  if (isReservedKey(request.key)) throw invalid(`key ${request.key} is the swarm's own`);
  const known = state.attachmentByKey(nodeId, request.key);
  if (known !== void 0) {
    if (state.row("attachment", known)?.networkId !== network.id)
      throw invalid(`key ${request.key} already names an attachment to another network`);
    return { id: known, changes: [] };
  }
  if (!network.spec.attachable)
    throw refuse(
      { code: "SWARM_NOT_ATTACHABLE", network: network.spec.name },
      `network ${network.spec.name} not manually attachable`
    );
  if (clusterLevel(state) >= UNTRUSTED_LEVEL && !mayAttach(node2, network, state.rows("service")))
    throw invalid(
      `node ${node2.description.hostname} is untrusted, and no service on network ${network.spec.name} is placed on it: place one there with a constraint, or use another node`
    );
  checkNodeSupportsRoutes(node2, network);
  if (state.attachmentsOf(nodeId).size >= ATTACHMENTS_PER_NODE_MAX)
    throw exhausted("attachment", `node ${nodeId} has ${ATTACHMENTS_PER_NODE_MAX} attachments`);
  if (request.mac !== void 0) checkRequestedMac(state, network, request.mac);
  const plan = new AddressPlan(state, command.atMs);
  const addresses = plan.endpoint(network, request.addresses);
  const attachment = {
    id: command.id,
    ...newMeta(state, command.atMs),
    key: request.key,
    networkId: network.id,
    nodeId,
    name: request.name,
    aliases: request.aliases,
    addresses,
    mac: request.mac ?? plan.mac(network, addresses)
  };
  return {
    id: attachment.id,
    changes: [change(state, "attachment", attachment.id, attachment), ...plan.changes()]
  };
}
function checkRequestedMac(state, network, mac2) {
  const problem = findMacProblem(mac2);
  if (problem !== void 0) throw invalid(problem);
  for (const id of state.addressesOn(network.id).values()) {
    const holder = state.row("attachment", id);
    if (holder?.mac === mac2)
      throw invalid(
        `MAC address ${mac2} is already in use by ${holder.name} on network ${network.spec.name}: detach that, or choose another`
      );
  }
}
function removeAttachment(state, command) {
  const row = state.row("attachment", command.id);
  if (row === void 0) return { id: command.id, changes: [] };
  if (command.nodeId !== void 0 && row.nodeId !== command.nodeId)
    throw refuse(
      { code: "SWARM_NOT_FOUND", kind: "attachment", ref: command.id },
      `attachment ${command.id} is not of this node`
    );
  if (isReservedKey(row.key))
    throw precondition(`attachment ${row.id} (${row.name}) is the swarm's own: it goes by itself`);
  return { id: row.id, changes: [change(state, "attachment", row.id, void 0)] };
}

// src/control/store/core/decide-encryption.ts
var byId2 = (rows) => [...rows].sort((a, b2) => a.id < b2.id ? -1 : 1);
var canConfirm = ({ description }) => levelOf(description) >= ENCRYPTION_LEVEL;
function findObstacle(node2, network) {
  const { hostname, engineVersion, encryption } = node2.description;
  const fields = { network: network.spec.name, node: hostname };
  if (!canConfirm(node2))
    return createProblem("encryption_incomplete/old_node", { ...fields, version: engineVersion });
  if (encryption?.isUnsupported) return createProblem("encryption_incomplete/driver", fields);
  if (encryption?.staticVnis?.includes(network.vni))
    return createProblem("encryption_incomplete/vtep", { ...fields, vni: network.vni });
  return void 0;
}
function findObstacles(state) {
  const suspects = byId2(
    [...state.rows("node")].filter((node2) => {
      const { isUnsupported, staticVnis } = node2.description.encryption ?? {};
      return isUp(node2) && (!canConfirm(node2) || isUnsupported || staticVnis);
    })
  );
  return (network) => {
    const node2 = suspects.find((one) => findObstacle(one, network));
    return node2 && findObstacle(node2, network);
  };
}
function updateEncryption(state, { required: required2, networks: references, atMs }) {
  const named = new Set(references.map((ref) => findStoredNetwork(state, ref).id));
  const plain = byId2(state.rows("network")).filter(
    (network) => readEncryption(network) === "off" && (required2 || named.has(network.id))
  );
  const obstacleTo = findObstacles(state);
  const changes = plain.map((network) => {
    const { id, spec } = network;
    if (!named.has(id) && spec.driverOptions[OPTION_ENCRYPTED] !== void 0)
      throw precondition(
        `network ${spec.name} was created with encryption off: remove it, or add --encrypt-network ${spec.name}`
      );
    const obstacle = obstacleTo(network);
    if (obstacle !== void 0) throw precondition(formatProblem(obstacle));
    const after = { ...touched(state, network, atMs), encryptionPhase: "accepting" };
    return change(state, "network", id, after);
  });
  if (changes.length > 0) changes.push(nextEncryptionStep(state));
  const { requiresEncryption = false, ...cluster } = clusterOf(state);
  if (required2 !== void 0 && required2 !== requiresEncryption) {
    const after = {
      ...touched(state, cluster, atMs),
      ...required2 && { requiresEncryption: required2 }
    };
    changes.push(change(state, "cluster", ONLY_ROW, after));
  }
  return { id: cluster.id, changes };
}
var awaitedNodes = (state) => unconfirmedNodes(state).filter((node2) => isUp(node2) && canConfirm(node2));
function networksToAdvance(state) {
  const switching = byId2([...state.rows("network")].filter(isSwitching));
  if (switching.length === 0 || awaitedNodes(state).length > 0) return [];
  const obstacleTo = findObstacles(state);
  return switching.filter((one) => one.encryptionPhase === "sending" || !obstacleTo(one));
}
function advanceEncryption(state, { atMs }) {
  const changes = networksToAdvance(state).map(
    (network) => change(state, "network", network.id, {
      ...touched(state, network, atMs),
      ...network.encryptionPhase === "accepting" ? { encryptionPhase: "sending" } : { encryptionPhase: "switched", isSealed: true }
    })
  );
  return {
    id: ONLY_ROW,
    changes: changes.length > 0 ? [...changes, nextEncryptionStep(state)] : []
  };
}

// src/control/store/core/decide-exposure.ts
function recordExposure(state, { add, drop, fingerprintKey, atMs }) {
  const added = groupBy(add, ({ key }) => key);
  const isKnown2 = (id) => state.row("node", id) ?? state.row("removed", id) ?? state.row("exposure", toDroppedKey(id));
  const puts = Array.from(added, ([key, group]) => {
    const all = [state.row("exposure", key), ...group].flatMap((one) => one?.nodes ?? []);
    const nodes = [...new Set(all)].filter(isKnown2);
    return change(state, "exposure", key, { ...group[0], nodes, atMs });
  });
  const drops = [...new Set(drop)].filter((key) => !added.has(key) && state.row("exposure", key)).map((key) => change(state, "exposure", key, void 0));
  return { id: "", changes: [...addKey(state, fingerprintKey), ...puts, ...drops] };
}
function addKey(state, key) {
  if (!key) return [];
  const secrets = secretsOf(state);
  const fingerprintKeys = [.../* @__PURE__ */ new Set([...secrets.fingerprintKeys ?? [], key])];
  return [change(state, "secrets", ONLY_ROW, { ...secrets, fingerprintKeys })];
}

// src/control/store/core/decide-ingress.ts
var NODES_PER_COMMAND_MAX = 256;
function createIngress(state, command) {
  const { id, atMs } = command;
  const changes = [];
  if (ingressOf(state) === void 0 && state.row("network", id) === void 0) {
    const spec = ingressSpec(freeName(state));
    changes.push(...createNetwork(state, { kind: "network_create", id, spec, atMs }).changes);
  }
  const secrets = secretsOf(state);
  if (secrets.ingressMade !== true)
    changes.push(change(state, "secrets", ONLY_ROW, { ...secrets, ingressMade: true }));
  return { id, changes };
}
function ingressSpec(name) {
  return {
    name,
    labels: {},
    driver: "overlay",
    driverOptions: {},
    attachable: false,
    internal: false,
    ingress: true,
    ipv6: false,
    ipamDriver: "default",
    ipamOptions: {},
    ipam: []
  };
}
function freeName(state) {
  const names = new Set([...state.rows("network")].map(({ spec }) => spec.name));
  let name = "ingress";
  for (let n3 = 2; names.has(name); n3++) name = `ingress${n3}`;
  return name;
}
function attachNodesToIngress(state, { atMs }) {
  const ingress = ingressOf(state);
  if (ingress === void 0) return { id: "", changes: [] };
  const plan = new AddressPlan(state, atMs);
  const changes = [];
  for (const node2 of nodesWithoutIngress(state).slice(0, NODES_PER_COMMAND_MAX)) {
    try {
      const row = newAttachment(state, plan, ingress, {
        key: INGRESS_KEY,
        nodeId: node2.id,
        name: `ingress-${node2.description.hostname}`,
        aliases: [],
        atMs
      });
      changes.push(change(state, "attachment", row.id, row));
    } catch {
      break;
    }
  }
  return { id: ingress.id, changes: [...changes, ...plan.changes()] };
}
function nodesWithoutIngress(state) {
  if (ingressOf(state) === void 0) return [];
  return [...state.rows("node")].filter(
    ({ id, state: nodeState }) => nodeState !== "down" && state.attachmentByKey(id, INGRESS_KEY) === void 0
  ).sort((a, b2) => a.id < b2.id ? -1 : 1);
}

// src/model/job-schedule.ts
var SCHEDULE_LEVEL = 7;
var hasSchedule = ({ labels }) => labels["shoal.schedule"] !== void 0;

// src/model/image-name.ts
function familiarImageName(image) {
  const name = image.replace(/^(index\.)?docker\.io\//, "").replace(/^library\//, "");
  return /[:@]/.test(name.slice(name.lastIndexOf("/") + 1)) ? name : `${name}:latest`;
}

// src/model/restart-delay.ts
var RESTART_DELAY_MS = 5e3;

// src/model/spec-changes.ts
var NAMES_MAX = 24;
var NAME_CHARS_MAX5 = 100;
var DERIVED_LABEL = /^(?:com\.docker\.stack\.image$|shoal\.stack\.)/;
var COMPOSE_NAMES = {
  command: "entrypoint",
  args: "command",
  env: "environment",
  dir: "working_dir",
  mounts: "volumes",
  health: "healthcheck",
  hosts: "extra_hosts",
  stopGracePeriodMs: "stop_grace_period",
  mode: "replicas",
  endpoint: "ports",
  update: "update_config",
  rollback: "rollback_config"
};
function listChangedSettings(before, after) {
  const hasSpecs = before.spec !== after.spec;
  const [old, now] = [settingsOf(before, hasSpecs), settingsOf(after, hasSpecs)];
  const names = [.../* @__PURE__ */ new Set([...now.keys(), ...old.keys()])].sort((a, b2) => rankOf(a) - rankOf(b2)).filter((key) => canonicalJson(old.get(key)) !== canonicalJson(now.get(key))).map((key) => key.slice(0, NAME_CHARS_MAX5));
  const more = names.length - NAMES_MAX;
  return more > 0 ? [...names.slice(0, NAMES_MAX), `and ${more} more`] : names;
}
var rankOf = (name) => /^\w+\.shoal\./.test(name) ? 1 : name.includes(".") ? 2 : 0;
function settingsOf({ spec, joinTokens, registryAuth, job }, hasSpec2) {
  const own2 = hasSpec2 && spec && ("task" in spec ? flattenService(spec) : spec);
  const all = { ...own2, joinTokens, registryAuth, run: job?.iteration };
  const settings = /* @__PURE__ */ new Map();
  for (const [key, value] of Object.entries(all)) {
    const name = COMPOSE_NAMES[key] ?? key.replace(/[A-Z]/g, (one) => `_${one.toLowerCase()}`);
    if (!name.endsWith("labels")) settings.set(name, value);
    else
      for (const [label, text2] of Object.entries(value ?? {}))
        if (key !== "labels" || !DERIVED_LABEL.test(label)) settings.set(`${name}.${label}`, text2);
  }
  return settings;
}
function flattenService({ task, endpoint, ...service }) {
  const { container, ...rest2 } = normalTask(task);
  const containerLabels = container.labels;
  return { ...container, ...service, ...rest2, endpoint: normalEndpoint(endpoint), containerLabels };
}
var isSameSpec = (a, b2) => canonicalJson(a) === canonicalJson(b2);
function canonicalJson(value) {
  return JSON.stringify(compact(value)) ?? "";
}
function compact(value) {
  if (typeof value !== "object" || value === null) return value;
  if (Array.isArray(value))
    return value.length === 0 ? void 0 : value.map((one) => compact(one) ?? null);
  const entries = Object.entries(value).map(([key, one]) => [key, compact(one)]).filter(([, one]) => one !== void 0).sort(([a], [b2]) => a < b2 ? -1 : 1);
  return entries.length === 0 ? void 0 : Object.fromEntries(entries);
}
function normalTask({ container, restart, networks, ...rest2 }) {
  return {
    ...rest2,
    container: normalContainer(container),
    restart: normalRestart(restart),
    networks: networks?.map(normalNetwork)
  };
}
function normalEndpoint(endpoint) {
  return { mode: endpoint?.mode ?? "vip", ports: endpoint?.ports?.map(canonicalJson).sort() };
}
function normalContainer(container) {
  const { image, privileges, mounts, secrets, configs, ulimits } = container;
  const { capabilityAdd, capabilityDrop } = container;
  return {
    ...container,
    image: familiarImageName(image),
    privileges: Object.fromEntries(
      Object.entries(privileges ?? {}).filter(([, value]) => value !== null && value !== false)
    ),
    mounts: mounts?.map(canonicalJson).sort(),
    secrets: secrets?.map(canonicalJson).sort(),
    configs: configs?.map(normalConfig).map(canonicalJson).sort(),
    ulimits: ulimits?.map(canonicalJson).sort(),
    capabilityAdd: capabilityAdd?.map(normalCapability).sort(),
    capabilityDrop: capabilityDrop?.map(normalCapability).sort()
  };
}
function normalConfig({ file, ...rest2 }) {
  return { ...rest2, file: file && { ...file, name: file.name.replace(/^\//, "") } };
}
function normalCapability(name) {
  const upper = name.toUpperCase();
  return upper === "ALL" || upper.startsWith("CAP_") ? upper : `CAP_${upper}`;
}
function normalRestart(restart) {
  const { condition = "any", delayMs = RESTART_DELAY_MS, maxAttempts, windowMs } = restart ?? {};
  return {
    condition,
    delayMs,
    maxAttempts: maxAttempts || void 0,
    windowMs: windowMs || void 0
  };
}
function normalNetwork({ aliases, ...rest2 }) {
  return { ...rest2, aliases: [...new Set(aliases)].sort() };
}

// src/control/store/core/decide-job.ts
var OLD_SKEW_MS_MAX = 36e5;
var SKEW_MS_MAX = 6e4;
var keepsSpans = (state) => clusterLevel(state) >= SPANS_LEVEL;
function withdrawRun(state, { id, job }, spec) {
  if (!job || job.schedule || hasSchedule(spec) || clusterLevel(state) < SITES_LEVEL)
    return void 0;
  const reached = state.pick("task", state.tasksOfService(id)).filter(({ status }) => compareTaskStates(status.state, "assigned") >= 0);
  const iteration = reached.reduce((last, task) => Math.max(last, task.jobIteration ?? 0), -1);
  const run = reached.filter(({ jobIteration }) => jobIteration === iteration);
  const isOver = (task) => isTerminal(task.status.state) && task.desiredState !== "remove" && canonicalJson(task.spec) === canonicalJson(spec.task);
  if (run.length === 0 || iteration >= job.iteration || !run.every(isOver)) return void 0;
  const lastExecutionMs = run.reduce((ms, task) => Math.min(ms, task.createdAtMs), Infinity);
  return { iteration, lastExecutionMs };
}
function respecifyJob(state, spec, before, atMs) {
  const job = before?.job;
  if (!hasSchedule(spec) || clusterLevel(state) < SCHEDULE_LEVEL)
    return { iteration: job === void 0 ? 0 : job.iteration + 1, lastExecutionMs: atMs };
  if (before === void 0 || job?.schedule === void 0) {
    const isRunning2 = before !== void 0 && hasUnfinishedTask(state, before);
    const schedule2 = {
      handledMs: atMs,
      isRunning: isRunning2,
      failedRuns: 0,
      ...keepsSpans(state) && { ranSpans: [] }
    };
    return { iteration: 0, lastExecutionMs: atMs, ...job, schedule: schedule2 };
  }
  if (!keepsSpans(state) && job.schedule.handledMs - atMs > OLD_SKEW_MS_MAX)
    return { ...job, schedule: { ...job.schedule, handledMs: atMs } };
  const isForced = (spec.task.forceUpdate ?? 0) > (before.spec.task.forceUpdate ?? 0);
  const schedule = keepsSpans(state) && isForced ? forgetFuture(job.schedule, atMs) : job.schedule;
  const isSameCalendar = ["shoal.schedule", "shoal.schedule.timezone"].every(
    (name) => spec.labels[name] === before.spec.labels[name]
  );
  if (isSameCalendar) return { ...job, schedule };
  const { skippedMs: _2, ...rest2 } = schedule;
  return { ...job, schedule: { ...rest2, handledMs: Math.max(schedule.handledMs, atMs) } };
}
function forgetFuture(schedule, atMs) {
  const { handledMs, ranSpans } = schedule;
  if (Math.max(handledMs, ranSpans?.at(-1)?.[1] ?? 0) - atMs <= SKEW_MS_MAX) return schedule;
  return {
    ...schedule,
    handledMs: Math.min(handledMs, atMs),
    ...ranSpans && { ranSpans: cutSpans(ranSpans, atMs) }
  };
}
function hasUnfinishedTask(state, { id }) {
  return state.pick("task", state.tasksOfService(id)).some((one) => !isTerminal(one.status.state));
}
function handleDueTime(state, command) {
  const { id, dueMs, isSkipped, isNext, atMs } = command;
  const found = findCurrent(state, command);
  if (found === void 0 || !(dueMs > found.before.handledMs)) return { id, changes: [] };
  const { row, job, before } = found;
  const schedule = { ...before, handledMs: dueMs };
  if (isSkipped || hasRun(before.ranSpans, dueMs))
    return withJob(state, row, { ...job, schedule: { ...schedule, skippedMs: dueMs } });
  if (!keepsSpans(state)) return withJob(state, row, startRun(job, schedule, dueMs, atMs));
  const { handledMs, isRunning: isRunning2, replacedRuns = 0 } = before;
  const earlier = before.ranSpans ?? [[Math.min(row.createdAtMs, handledMs), handledMs]];
  const recorded = {
    ...schedule,
    ranSpans: addSpan(earlier, [isNext ? handledMs : dueMs, dueMs]),
    ...isRunning2 && { replacedRuns: replacedRuns + 1 }
  };
  return withJob(state, row, startRun(job, recorded, dueMs, atMs));
}
function rewindSchedule(state, command) {
  const { id, handledMs } = command;
  const found = findCurrent(state, command);
  if (found?.before.ranSpans === void 0 || !(handledMs < found.before.handledMs))
    return { id, changes: [] };
  const { row, job, before } = found;
  const { skippedMs: _2, ...rest2 } = before;
  return withJob(state, row, { ...job, schedule: { ...rest2, handledMs } });
}
function findCurrent(state, command) {
  const row = state.row("service", command.id);
  const job = row?.job;
  const isCurrent = row?.specVersion === command.specVersion && job?.iteration === command.iteration;
  return isCurrent && job.schedule ? { row, job, before: job.schedule } : void 0;
}
function runJob(state, { id, atMs }) {
  const row = state.row("service", id);
  if (row === void 0 || row.pendingDelete === true) throw notFound("service", id);
  const { job, spec } = row;
  if (job?.schedule === void 0)
    throw precondition(
      `service ${spec.name} is no job with a schedule: use 'shoal service update --force ${spec.name}'`
    );
  if (job.schedule.isRunning)
    throw precondition(`the last run of ${spec.name} has not ended: try again when it has`);
  return withJob(state, touched(state, row, atMs), startRun(job, job.schedule, atMs, atMs));
}
function startRun(job, before, dueMs, atMs) {
  const { skippedMs: _2, ...rest2 } = before;
  const schedule = { ...rest2, isRunning: true, dueMs };
  return { iteration: job.iteration + 1, lastExecutionMs: atMs, schedule };
}
function endRun(state, command) {
  const { id, iteration, hasFailed, atMs } = command;
  const row = state.row("service", id);
  const job = row?.job;
  if (row === void 0 || job?.iteration !== iteration || job.schedule?.isRunning !== true)
    return { id, changes: [] };
  const failedRuns = hasFailed ? job.schedule.failedRuns + 1 : 0;
  const { replacedRuns: _2, ...completed } = job.schedule;
  const kept = hasFailed ? job.schedule : completed;
  const schedule = { ...kept, isRunning: false, endedAtMs: atMs, failedRuns };
  return withJob(state, row, { ...job, schedule });
}
function withJob(state, row, job) {
  return { id: row.id, changes: [change(state, "service", row.id, { ...row, job })] };
}

// src/control/store/core/decide-keys.ts
var CONFIRMATION_MS_MAX = 15e3;
var KEY_IDS = 256;
function endsOf(ring) {
  const [current, announced] = [ring[0], ring.at(-1)];
  assert(announced !== void 0 && current !== void 0, "gossip keys exist");
  return { current, announced };
}
function rotate(ring, secret) {
  const { current, announced } = endsOf(ring);
  const kept = announced === current ? [current] : [announced, current];
  return [...kept, nextKey(announced, kept, secret)];
}
function nextKey(last, kept, secret) {
  let id = (last.id + 1) % KEY_IDS;
  while (kept.some((key) => key.id === id)) id = (id + 1) % KEY_IDS;
  return { id, secret };
}
function rotateGossipKeys(state, { secret, atMs }) {
  const secrets = secretsOf(state);
  const gossipKeys = rotate(secrets.gossipKeys, secret);
  const after = { ...secrets, gossipKeys, gossipKeysRotatedAtMs: atMs };
  return { id: ONLY_ROW, changes: [change(state, "secrets", ONLY_ROW, after)] };
}
function startKeyReplacement(state, atMs) {
  if (clusterLevel(state) < ENCRYPTION_LEVEL) return [];
  const keyReplacement = { phase: "due", sinceMs: atMs };
  return [change(state, "secrets", ONLY_ROW, { ...secretsOf(state), keyReplacement })];
}
function isKeyStepDue(state, nowMs) {
  const { keyReplacement } = secretsOf(state);
  if (keyReplacement === void 0) return false;
  return keyReplacement.phase === "due" || // The clock of a new leader may be behind.
  Math.abs(nowMs - keyReplacement.sinceMs) >= CONFIRMATION_MS_MAX || !unconfirmedNodes(state).some(isUp);
}
function replaceKeys(state, { secret, atMs }) {
  if (!isKeyStepDue(state, atMs)) return { id: ONLY_ROW, changes: [] };
  const { keyReplacement, ...secrets } = secretsOf(state);
  const ring = secrets.gossipKeys;
  const { current, announced } = endsOf(ring);
  const step = (gossipKeys, phase) => {
    const rest2 = { ...secrets, gossipKeys, gossipKeysRotatedAtMs: atMs };
    const after = phase ? { ...rest2, keyReplacement: { phase, sinceMs: atMs } } : rest2;
    return { id: ONLY_ROW, changes: [nextEncryptionStep(state, after)] };
  };
  if (keyReplacement?.phase === "used") return step([current, announced]);
  if (keyReplacement?.phase === "announced") return step(rotate(ring, secret), "used");
  const kept = [current, ...ring.slice(1, -1)];
  return step([...kept, nextKey(announced, kept, secret)], "announced");
}

// src/control/store/core/node-names.ts
function renameNode(state, node2, hostname) {
  const { refusedHostname: _2, ...rest2 } = node2;
  const { description } = node2;
  if (hostname === description.hostname) return rest2;
  if (!mayTake(state, node2, hostname.toLowerCase())) return { ...node2, refusedHostname: hostname };
  return {
    ...rest2,
    description: { ...description, hostname },
    formerHostname: description.hostname
  };
}
function mayTake(state, node2, name) {
  const isAmong = (...names) => names.some((one) => one?.toLowerCase() === name);
  const approved = readLabel("shoal.hostname", node2.spec.labels);
  if (node2.spec.role === "manager" || isAmong(node2.description.hostname, approved)) return true;
  if (isUntrusted(node2)) return false;
  for (const { id, spec, description, formerHostname } of state.rows("node"))
    if (id !== node2.id && isAmong(id, spec.name, description.hostname, formerHostname))
      return false;
  const isOwn = isAmong(node2.formerHostname);
  return ![...state.rows("removed")].some(
    ({ nodeId, hostname, atMs }) => isAmong(nodeId, hostname) && !(isOwn && atMs <= node2.createdAtMs)
  );
}

// src/control/store/core/decide-node.ts
var NODES_MAX = 16384;
var MANAGERS_MAX = 7;
var REMOVED_NODES_MAX = 16384;
function createNode(state, command) {
  const known = state.nodeByPeerId(command.node.peerId);
  if (known !== void 0) return { id: known, changes: [] };
  if (state.size("node") >= NODES_MAX)
    throw exhausted(
      "node",
      `the swarm has ${NODES_MAX} nodes, and no room for more: remove some that are down`
    );
  if (command.node.spec.role === "manager") checkNewManager(state, command.node.description);
  const node2 = {
    ...command.node,
    ...newMeta(state, command.atMs),
    observedRole: command.node.spec.role
  };
  return { id: node2.id, changes: [change(state, "node", node2.id, node2)] };
}
function updateNode(state, command) {
  const node2 = existing(state, "node", command.nodeId);
  checkVersion(node2, command.version);
  checkSpecSize(
    command.spec,
    "the description of the node is too large: use fewer or shorter labels"
  );
  checkRole(state, node2, command.spec);
  const updated = { ...touched(state, node2, command.atMs), spec: command.spec };
  const after = renameNode(state, updated, node2.refusedHostname ?? node2.description.hostname);
  if (clusterLevel(state) >= UNTRUSTED_LEVEL) checkUntrusted(state, node2, after);
  return { id: node2.id, changes: [change(state, "node", node2.id, after)] };
}
function checkUntrusted(state, before, after) {
  const {
    id,
    spec,
    description: { hostname }
  } = after;
  if (!hasUntrustedMark(spec.labels)) return;
  if (hasUntrustedMark(before.spec.labels) && spec.role === before.spec.role) return;
  if (spec.role === "manager" || after.manager !== void 0)
    throw precondition(
      `node ${hostname} cannot be both a manager and untrusted, because a manager has all secrets: demote it first, or remove the label shoal.untrusted`
    );
  const pinned = new Set(
    [...state.rows("pin")].flatMap(
      ({ service, pins }) => pins.some(({ nodeId }) => nodeId === id) ? service : []
    )
  );
  const [stranded] = [...state.rows("service")].filter(
    (one) => !one.pendingDelete && pinned.has(one.spec.name) && !isPlacedOn(after, one.spec.task)
  ).map((one) => one.spec.name).sort();
  if (stranded !== void 0)
    throw precondition(
      `service ${stranded} has pinned data on node ${hostname}, and could no longer run there: first add a constraint that selects the node by hostname or label, or move the data with 'shoal volume move'`
    );
}
function checkRole(state, node2, spec) {
  if (spec.role === node2.spec.role) return;
  if (spec.role === "manager") checkNewManager(state, node2.description);
  else if (managersOf2(state) <= 1) throw precondition(writeReason("lastManager"));
}
function checkNewManager(state, description) {
  checkManagerLevel(description, clusterLevel(state));
  if (managersOf2(state) >= MANAGERS_MAX)
    throw precondition(
      `the swarm has ${MANAGERS_MAX} managers, and more would only be slower: demote one first`
    );
}
function managersOf2(state) {
  return [...state.rows("node")].filter(({ spec }) => spec.role === "manager").length;
}
function observeNode(state, command) {
  const { ifSession, observation } = command;
  const node2 = existing(state, "node", command.nodeId);
  const latest = node2.session?.number ?? 0;
  const isStale = ifSession !== void 0 && ifSession !== latest || (observation.session?.number ?? latest) < latest;
  return {
    id: node2.id,
    changes: isStale ? [] : withObservation(state, node2, observation, command.atMs)
  };
}
function withObservation(state, node2, observation, atMs, hasLeft = false) {
  let after = { ...touched(state, node2, atMs), ...observation };
  if (observation.state !== void 0 && clusterLevel(state) >= SWITCHOVER_LEVEL) {
    const { hasLeft: _2, ...rest2 } = after;
    after = observation.state === "down" ? { ...rest2, hasLeft } : rest2;
  }
  if (observation.description !== void 0 && clusterLevel(state) >= TRUST_LEVEL) {
    const description = { ...observation.description, hostname: node2.description.hostname };
    after = renameNode(state, { ...after, description }, observation.description.hostname);
  }
  const fields = [
    ...Object.keys(observation),
    "refusedHostname",
    "hasLeft"
  ];
  const differs = fields.some(
    (field) => JSON.stringify(node2[field]) !== JSON.stringify(after[field])
  );
  if (!differs) return [];
  return [change(state, "node", node2.id, after)];
}
function settleNodeRole(state, command) {
  const node2 = existing(state, "node", command.nodeId);
  const { manager: before, ...rest2 } = node2;
  const isSame3 = node2.observedRole === command.role && JSON.stringify(before ?? null) === JSON.stringify(command.manager ?? null);
  if (isSame3) return { id: node2.id, changes: [] };
  const after = {
    ...touched(state, rest2, command.atMs),
    observedRole: command.role,
    ...command.manager !== void 0 && { manager: command.manager }
  };
  return { id: node2.id, changes: [change(state, "node", node2.id, after)] };
}
function resetNodeStates(state, command) {
  const observation = { state: "unknown", stateMessage: command.stateMessage };
  const changes = [...state.rows("node")].filter((node2) => node2.state === "ready" && node2.id !== command.except).flatMap((node2) => withObservation(state, node2, observation, command.atMs));
  return { id: command.except, changes };
}
function leaveSwarm(state, command) {
  const node2 = existing(state, "node", command.nodeId);
  const observation = { state: "down", stateMessage: NODE_LEFT_MESSAGE };
  return {
    id: node2.id,
    changes: [
      ...removeAttachments(state, node2.id),
      ...withObservation(state, node2, observation, command.atMs, true)
    ]
  };
}
function removeNode(state, command) {
  const node2 = existing(state, "node", command.nodeId);
  if (node2.spec.role === "manager" || node2.manager !== void 0 && !command.force)
    throw precondition(
      `node ${node2.id} is a cluster manager and is a member of the raft cluster. It must be demoted to worker before removal`
    );
  if (node2.state !== "down" && !command.force)
    throw refuse(
      { code: "SWARM_NODE_NOT_DOWN", nodeId: node2.id },
      `node ${node2.id} is not down and can't be removed`
    );
  return {
    id: node2.id,
    changes: [
      ...removeAttachments(state, node2.id),
      ...orphanTasks(state, node2.id, writeReason("nodeDeleted"), command.atMs),
      change(state, "node", node2.id, void 0),
      ...rememberRemoved(state, command),
      ...startKeyReplacement(state, command.atMs)
    ]
  };
}
function removeAttachments(state, node2) {
  const ids = [...state.attachmentsOf(node2)].sort();
  return ids.map((id) => change(state, "attachment", id, void 0));
}
function orphanTasks(state, node2, message, atMs) {
  return state.pick("task", [...state.tasksOnNode(node2)].sort()).flatMap((task) => {
    if (isTerminal(task.status.state)) return [];
    const status = { ...task.status, state: "orphaned", atMs, message };
    return change(state, "task", task.id, {
      ...touched(state, task, atMs),
      status,
      endedAtMs: atMs
    });
  });
}
function rememberRemoved(state, command) {
  const { nodeId, atMs } = command;
  const expiresAtMs = command.certExpiresAtMs ?? atMs + clusterOf(state).spec.nodeCertExpiryMs;
  const removed = [...state.rows("removed")].filter((one) => one.nodeId !== nodeId);
  const keepsExpired = clusterLevel(state) >= KEEP_EXPIRED_LEVEL;
  const valid = removed.filter((one) => keepsExpired || one.expiresAtMs > atMs).sort((a, b2) => a.expiresAtMs - b2.expiresAtMs || (a.nodeId < b2.nodeId ? -1 : 1));
  const { hostname } = existing(state, "node", nodeId).description;
  const name = clusterLevel(state) >= TRUST_LEVEL && { hostname };
  const kept = new Set(valid.slice(-(REMOVED_NODES_MAX - 1)));
  return [
    ...removed.filter((one) => !kept.has(one)).map((one) => change(state, "removed", one.nodeId, void 0)),
    ...[...kept].filter((one) => one.expiresAtMs <= atMs && one.hostname !== void 0).map(({ hostname: _2, ...row }) => change(state, "removed", row.nodeId, row)),
    change(state, "removed", nodeId, { nodeId, atMs, expiresAtMs, ...name })
  ];
}

// src/control/store/core/decide-release.ts
var RELEASES_MAX = 10;
var STACK_CHARS_MAX = 4 << 20;
var SWARM_CHARS_MAX = 32 << 20;
var STACKS_MAX = 16384;
var GROUP_MS = 1e4;
var MINOR_FIELDS = /* @__PURE__ */ new Set(["replicas", "force_update"]);
var stackOf = (row) => row?.pendingDelete === true ? void 0 : row?.spec.labels[NAMESPACE_LABEL];
function signed(origin, { actor }) {
  return actor ? { ...origin, by: `${actor.by}@${actor.from ?? actor.on}` } : origin;
}
function listServices(state, stack) {
  return state.pick("service", state.membersOf("service", stack)).filter((row) => stackOf(row) === stack).sort((a, b2) => compareText(a.spec.name, b2.spec.name));
}
var rowOf = (state, name) => state.row("stack", name) ?? { name, version: 0, releases: [], chars: 0 };
function putRow(state, row) {
  const isEmpty2 = row.turn === void 0 && !row.releases.at(-1)?.services.length;
  const after = isEmpty2 ? void 0 : { ...row, version: state.version + 1 };
  return change(state, "stack", row.name, after);
}
var hasSkippingTask = (state, { id, specVersion }) => state.pick("task", state.tasksOfService(id)).some((task) => isWanted(task) && task.skips?.specVersion === specVersion);
function isRepeatedSpec(state, row, spec) {
  const level = clusterLevel(state);
  const applies = level >= RELEASES_LEVEL && stackOf(row) !== void 0 || level >= SWITCHOVER_LEVEL && hasSkippingTask(state, row);
  return applies && isSameSpec(row.spec, spec);
}
var isStackRollback = (state, command) => "turn" in command && checkDeployLock(state, command.turn).origin.kind === "rollback";
function checkDeployLock(state, { stack, id }) {
  const turn = state.row("stack", stack)?.turn;
  if (turn?.id === id) return turn;
  throw precondition(
    `this deployment has lost its turn, because another has taken over or the stack was removed: see 'shoal stack history ${stack}'`
  );
}
function changeDeployLock(state, command) {
  const { atMs } = command;
  const { stack, id } = command.turn;
  const { turn: held, ...row } = rowOf(state, stack);
  if (command.action === "take") {
    checkVersion(row, isDeployLockHeld(held, atMs) ? -1 : command.version);
    const abandoned = [...state.rows("stack")].filter((one) => one.name !== stack && !one.releases.at(-1)?.services.length).filter(({ turn: turn3 }) => !isDeployLockHeld(turn3, atMs)).sort((a, b2) => compareText(a.name, b2.name)).map(({ name }) => change(state, "stack", name, void 0));
    if (state.size("stack") - abandoned.length >= STACKS_MAX)
      throw exhausted("stack", `the swarm has ${STACKS_MAX} stacks, and no room for more`);
    const turn2 = {
      id,
      origin: signed(command.origin, command),
      startedAtMs: atMs,
      renewedAtMs: atMs,
      ...command.vips && { vips: command.vips }
    };
    const { dependsOn } = command;
    const after2 = { ...row, turn: turn2, ...dependsOn && { dependsOn } };
    return { id, changes: [...abandoned, putRow(state, after2)] };
  }
  const turn = { ...checkDeployLock(state, command.turn), renewedAtMs: atMs };
  const { result } = command;
  const releases = row.releases.map(
    (one) => result && one.turnId === id ? withResult(one, result) : one
  );
  const after = { ...row, releases, ...command.action === "renew" && { turn } };
  return { id, changes: [putRow(state, after)] };
}
function withResult(release, result) {
  const isKept = hasReleaseFailed(release) && !(hasReleaseFailed(result) && result.cause);
  return isKept ? release : { ...release, ...result };
}
function withReleases(state, decision, command) {
  const changed = decision.changes.find((one) => one.table === "service");
  if (command.kind === "service_continue") return decision;
  if (changed === void 0 || clusterLevel(state) < RELEASES_LEVEL) return decision;
  const { before, after } = changed;
  const isWrite = ["service_create", "service_update", "service_remove"].includes(command.kind);
  const rows = [.../* @__PURE__ */ new Set([stackOf(before), stackOf(after)])].flatMap((stack) => {
    if (stack === void 0) return [];
    const [old, now] = [before, after].map((one) => stackOf(one) === stack ? one : void 0);
    const row = rowOf(state, stack);
    if (isWrite) return recordChange(state, row, old, now, command) ?? [];
    const result = clusterLevel(state) >= VERDICT_LEVEL ? after : now;
    return (old && result && recordFailure(state, row, old, result)) ?? [];
  });
  return { ...decision, changes: [...decision.changes, ...rows] };
}
function toChange(state, before, after) {
  const service = (after ?? before)?.spec.name ?? "";
  if (before === void 0 || after === void 0)
    return { service, action: after ? "added" : "removed", fields: [] };
  const fields = listChangedSettings({ spec: before.spec }, { spec: after.spec });
  if (fields.length > 0) return { service, action: "changed", fields };
  const isRetry = clusterLevel(state) < SWITCHOVER_LEVEL ? before.updateStatus?.state.endsWith("paused") : readUpdateState(before.updateStatus)?.endsWith("paused") || hasSkippingTask(state, before);
  return isRetry ? { service, action: "retried", fields } : void 0;
}
var hasSpec = ({ services }, wanted) => services.some(
  ({ spec }) => spec.name === wanted.name && isSameSpec({ ...spec, mode: wanted.mode }, wanted)
);
function markOvertaken(row, before, after) {
  if (!before || !after?.previousSpec || isSameSpec(after.previousSpec, before.spec)) return row;
  const isDegraded = after.standings?.degradedSinceMs !== void 0;
  const releases = row.releases.map(
    (one) => (isDegraded ? isGoodRelease(one) : one.outcome === "deployed") && hasSpec(one, before.spec) ? { ...one, outcome: "unconfirmed" } : one
  );
  return { ...row, releases };
}
var toEntry = ({ spec }) => ({ spec, chars: JSON.stringify(spec).length });
function recordChange(state, row, before, after, command) {
  const { atMs } = command;
  const turn = "turn" in command && command.turn.stack === row.name ? row.turn : void 0;
  const made = toChange(state, before, after);
  const origin = turn?.origin ?? signed({ kind: "other" }, command);
  const last = row.releases.at(-1);
  const isOpen = last !== void 0 && last.turnId === turn?.id && last.origin.by === origin.by && (turn !== void 0 || Math.abs(atMs - last.changedAtMs) < GROUP_MS) && last.changes.every(({ service }) => service !== made?.service);
  const isMinor = made?.action === "changed" && made.fields.every((one) => MINOR_FIELDS.has(one));
  if (made === void 0 || isMinor && turn === void 0 && !isOpen) return void 0;
  const marked = made.action === "changed" && !isMinor ? markOvertaken(row, before, after) : row;
  const releases = isOpen ? row.releases : withNewRelease(state, marked, turn, atMs);
  const open2 = releases.at(-1);
  const services = [
    ...open2.services.filter(({ spec }) => spec.name !== made.service),
    ...after ? [toEntry(after)] : []
  ];
  if (services.length === 0 && turn === void 0)
    return state.row("stack", row.name) && change(state, "stack", row.name, void 0);
  const filled = { ...open2, origin, services, changes: [...open2.changes, made], changedAtMs: atMs };
  return putRow(state, withinLimits(state, row, releases.with(-1, filled)));
}
function withNewRelease(state, { name, releases }, turn, atMs) {
  const present = listServices(state, name);
  const services = present.map(toEntry);
  const create = (earlier2, timeMs) => ({
    number: (earlier2.at(-1)?.number ?? 0) + 1,
    atMs: timeMs,
    changedAtMs: timeMs,
    origin: { kind: "other" },
    outcome: "deployed",
    changes: [],
    services
  });
  const foundAtMs = present.reduce((latest, one) => Math.max(latest, one.updatedAtMs), 0);
  const earlier = releases.length === 0 && present.length > 0 ? [create([], foundAtMs)] : releases;
  const lockFields = turn && { turnId: turn.id, outcome: "interrupted" };
  return [...earlier, { ...create(earlier, atMs), ...lockFields }];
}
function withinLimits(state, row, all) {
  const room = SWARM_CHARS_MAX + row.chars - state.releaseChars;
  const good = all.slice(0, -1).findLast(isGoodRelease) ?? [];
  const ranked = new Set(all.slice(-1).concat(good, all.toReversed()));
  const releases = [];
  let chars = 0;
  for (const release of [...ranked].slice(0, RELEASES_MAX)) {
    const size = release.services.reduce((sum, one) => sum + one.chars, 0);
    const isExempt = release === good && clusterLevel(state) >= SITES_LEVEL;
    const charsMax = isExempt ? STACK_CHARS_MAX : Math.min(STACK_CHARS_MAX, room);
    if (releases.length > 0 && chars + size > charsMax) break;
    releases.push(release);
    chars += size;
  }
  return { ...row, releases: releases.sort((a, b2) => a.number - b2.number), chars };
}
function recordFailure(state, row, before, { updateStatus: status }) {
  const stateOf = (one) => one?.state === "paused" && one.awaitedNodes ? "updating" : one?.state;
  if (status === void 0 || stateOf(status) === "updating") return void 0;
  if (clusterLevel(state) >= SWITCHOVER_LEVEL && status.verdict?.state === "completed")
    return void 0;
  if (status.state === stateOf(before.updateStatus)) return void 0;
  if (status.state !== "rollback_started" && !status.state.endsWith("paused")) return void 0;
  const { name, task } = before.spec;
  const error2 = findTaskError(state, before);
  const mayEnd = (task.restart?.condition ?? "any") !== "any";
  if (status.state === "paused" && mayEnd && error2 === void 0) return void 0;
  const first = row.releases.findLastIndex(
    ({ changes }) => changes.some(({ service }) => service === name)
  );
  const isFailed = (one, at2) => at2 >= first && hasSpec(one, before.spec);
  if (!row.releases.some(isFailed)) return void 0;
  const result = {
    outcome: status.state === "rollback_started" ? "rolled-back" : "failed",
    cause: `${name}: ${error2 ?? status.message}`.slice(0, CAUSE_CHARS_MAX)
  };
  const releases = row.releases.map((one, at2) => isFailed(one, at2) ? { ...one, ...result } : one);
  return putRow(state, { ...row, releases });
}
function findTaskError(state, { id, specVersion }) {
  return state.pick("task", state.tasksOfService(id)).filter((task) => task.specVersion === specVersion && task.status.error !== void 0).sort((a, b2) => b2.version - a.version || compareText(a.id, b2.id))[0]?.status.error;
}

// src/model/updates/texts.ts
var NO_ROLLBACK_TARGET = "the previous version has never served, so there is none to roll back to";
var adviseOnForcedRollback = (service) => `run 'shoal service rollback --force ${service}' to return to it anyway`;

// src/control/store/core/floating.ts
function floatingAddressesOf(state, spec) {
  if (spec === void 0 || clusterLevel(state) < LABELS["shoal.address"].level) return void 0;
  return readLabel("shoal.address", spec.labels);
}
function checkFloatingAddresses(state, spec, before) {
  const addresses = floatingAddressesOf(state, spec);
  if (addresses === void 0) return;
  const ports2 = spec.endpoint?.ports ?? [];
  if (ports2.length === 0 || ports2.some(({ publishMode }) => publishMode !== "ingress"))
    throw invalid(
      "label shoal.address needs published ports, all in ingress mode: publish one, or remove the label"
    );
  if (spec.labels["shoal.bind"] !== void 0)
    throw invalid("labels shoal.address and shoal.bind both say where ports listen: remove one");
  const known = floatingAddressesOf(state, before?.spec) ?? [];
  checkNotOfNodes(
    state,
    addresses.filter((address) => !known.includes(address))
  );
  const mode = readLabel("shoal.address.mode", spec.labels);
  const site = siteOf(state, spec);
  const all = /* @__PURE__ */ new Map();
  const count = (at2, address) => all.set(`${address} ${at2 ? formatSite(at2) : ""}`, [at2, 1]);
  for (const address of addresses) count(site, address);
  const conflicts = [];
  for (const other of state.rows("service")) {
    if (other.id === before?.id || other.pendingDelete === true) continue;
    for (const address of floatingAddressesOf(state, other.spec) ?? []) {
      const otherSite = siteOf(state, other.spec);
      count(otherSite, address);
      const otherMode = readLabel("shoal.address.mode", other.spec.labels);
      if (addresses.includes(address) && otherMode !== mode && !areDisjointSites(site, otherSite))
        conflicts.push(
          `service ${other.spec.name} has the address ${address} in ${otherMode} mode`
        );
    }
  }
  const [conflict] = conflicts.sort();
  if (conflict !== void 0)
    throw invalid(`${conflict}: set the same shoal.address.mode, or choose another address`);
  if (sumOnOneNode(all.values()) > SWARM_ADDRESSES_MAX)
    throw exhausted(
      "service",
      `a swarm has at most ${SWARM_ADDRESSES_MAX} floating addresses: let services with different ports share one`
    );
}
function checkNotOfNodes(state, addresses) {
  for (const address of addresses) {
    const [name] = [...state.rows("node")].filter(
      (node2) => [node2.address, node2.dataPathAddress].some((own2) => canonicalAddress(own2) === address)
    ).map(({ description }) => description.hostname).sort();
    if (name !== void 0)
      throw invalid(
        `label shoal.address names ${address}, the address of node ${name}: choose an unused address`
      );
  }
}

// src/control/store/core/ports.ts
var DYNAMIC_PORT_FIRST = 3e4;
var DYNAMIC_PORT_LAST = 32767;
function allocatePorts(state, spec, before) {
  const wanted = spec.endpoint?.ports ?? [];
  checkSite(state, spec, before?.spec);
  checkFloatingAddresses(state, spec, before);
  const addresses = floatingAddressesOf(state, spec);
  const rivalsOf = (port2) => findRivals(state, port2, siteOf(state, spec), before?.id);
  for (const port2 of wanted.filter(isNumbered))
    checkConflict(state, port2, addresses, rivalsOf(port2));
  const isShared = (port2) => Object.values(rivalsOf(port2)).some((ids) => ids.length > 0);
  const reserved = new Set(wanted.map(keyOf));
  const previous = groupBy((before?.endpoint.ports ?? []).filter(isDynamic).reverse(), targetOf);
  const kept = wanted.map((port2) => {
    if (isNumbered(port2) || port2.publishMode === "host")
      return { ...port2, publishedPort: port2.publishedPort ?? 0 };
    const same = previous.get(targetOf(port2));
    let again = same?.pop();
    while (again !== void 0 && (reserved.has(keyOf(again)) || isShared(again)))
      again = same?.pop();
    if (again !== void 0) reserved.add(keyOf(again));
    return again && { ...port2, publishedPort: again.publishedPort };
  });
  const next = { tcp: DYNAMIC_PORT_FIRST, udp: DYNAMIC_PORT_FIRST, sctp: DYNAMIC_PORT_FIRST };
  return wanted.map((port2, at2) => {
    const same = kept[at2];
    if (same !== void 0) return same;
    const publishedPort = freePort(state, port2, next[port2.protocol], reserved, before);
    next[port2.protocol] = publishedPort + 1;
    return { ...port2, publishedPort };
  });
}
function isNumbered(port2) {
  return (port2.publishedPort ?? 0) !== 0;
}
function keyOf({ protocol, publishedPort = 0 }) {
  return `${protocol}/${publishedPort}`;
}
function isDynamic({ publishMode, publishedPort }) {
  return publishMode === "ingress" && publishedPort >= DYNAMIC_PORT_FIRST && publishedPort <= DYNAMIC_PORT_LAST;
}
function findRivals(state, { protocol, publishedPort }, site, self) {
  const { ingress, host } = state.publishersOf(protocol, publishedPort);
  const isRival = (id) => id !== self && !areDisjointSites(site, siteOf(state, state.row("service", id)?.spec));
  return { ingress: [...ingress].filter(isRival).sort(), host: [...host].filter(isRival).sort() };
}
function targetOf({ protocol, targetPort, name = "" }) {
  return `${protocol}/${targetPort}/${name}`;
}
function checkConflict(state, port2, addresses, { ingress, host: [other] }) {
  for (const id of ingress) {
    const others = floatingAddressesOf(state, state.row("service", id)?.spec);
    if (canSharePort(addresses, others)) continue;
    const remedy = addresses ?? others ? ": give each its own shoal.address" : "";
    throw inUse2(state, port2, id, `an ingress port${remedy}`);
  }
  if (port2.publishMode === "ingress" && other !== void 0)
    throw inUse2(state, port2, other, "a host-published port");
}
function inUse2(state, port2, id, use) {
  const name = state.row("service", id)?.spec.name ?? "";
  return invalid(writeReason("portTaken", { port: port2.publishedPort, name, id, use }));
}
function freePort(state, { protocol }, first, reserved, before) {
  for (let port2 = first; port2 <= DYNAMIC_PORT_LAST; port2++) {
    if (reserved.has(keyOf({ protocol, publishedPort: port2 }))) continue;
    const { ingress, host } = state.publishersOf(protocol, port2);
    if ([...ingress, ...host].every((id) => id === before?.id)) return port2;
  }
  throw exhausted(
    "port",
    `no ${protocol} port from ${DYNAMIC_PORT_FIRST} to ${DYNAMIC_PORT_LAST} is free: name one`
  );
}

// src/model/import-pin.ts
var IMPORT_PENDING_LABEL = "com.docker.shoal.import";

// src/control/store/core/rollback-target.ts
var RANK = {
  failed: 0,
  unready: 0,
  degraded: 1,
  untried: 2,
  served: 2
};
var DEGRADED_MS_MAX = 24 * 36e5;
var FIRST_TASK_MS = 6e4;
var isSameVersion = (a, b2) => canonicalJson(a.task) === canonicalJson(b2?.task) && canonicalJson(a.endpoint?.ports) === canonicalJson(b2?.endpoint?.ports);
function chooseTarget(state, row, { spec, atMs, dropsPrevious }, isRepeated) {
  const isOvertaking = spec !== void 0 && overtakes(state, row, spec);
  if (clusterLevel(state) < VERDICT_LEVEL || row.job || IMPORT_PENDING_LABEL in row.spec.labels)
    return { keepsPrevious: isRepeated || isOvertaking };
  const replaced = findStanding(state, row, atMs);
  const { previous, degradedSinceMs = row.updatedAtMs } = row.standings ?? {};
  const isWorse = isWorseThanTarget(row, replaced, atMs - degradedSinceMs);
  const isUnreached = replaced !== "served" && hasReachedNoReplica(state, row);
  const isSkipped = isWorse || (isOvertaking || isUnreached) && hasRollbackTarget(row);
  const keepsPrevious = spec !== void 0 && (isRepeated || isSkipped) && !dropsPrevious;
  const next = spec ?? row.previousSpec ?? row.spec;
  const target = keepsPrevious ? previous : rateAsTarget(row, next, replaced, isWorse);
  const staysRolledOut = clusterLevel(state) >= SWITCHOVER_LEVEL && isRolledOut(row) && isSameVersion(next, row.spec);
  return {
    keepsPrevious,
    standings: {
      ...describeNext(row, next, replaced, isWorse),
      ...staysRolledOut && { isRolledOut: true },
      ...target && { previous: target },
      ...keepsPrevious && replaced === "degraded" && { degradedSinceMs }
    }
  };
}
function hasReachedNoReplica(state, row) {
  if (clusterLevel(state) < SWITCHOVER_LEVEL || isSameVersion(row.spec, row.previousSpec))
    return false;
  const own2 = new Set(listOwnTasks(state, row));
  const isRemaining = (task) => !own2.has(task) && (task.desiredState === "ready" || task.desiredState === "running");
  return [...own2].every(({ nodeId }) => nodeId === void 0) && state.pick("task", state.tasksOfService(row.id)).some(isRemaining);
}
var hasIngressPort = ({ endpoint }) => endpoint?.ports?.some(({ publishMode }) => publishMode === "ingress") === true;
var isComparable = (spec, reference) => hasHostName(spec) ? hasHostName(reference) : hasIngressPort(spec) && hasIngressPort(reference);
function isWorseThanTarget({ spec, previousSpec, standings }, standing, degradedMs) {
  if (previousSpec === void 0 || isSameVersion(spec, previousSpec)) return false;
  if (RANK[standing] >= RANK[standings?.previous ?? "untried"]) return false;
  return standing !== "degraded" || isComparable(spec, previousSpec) && degradedMs < DEGRADED_MS_MAX;
}
function rateAsTarget(row, next, replaced, isWorse) {
  if (isSameVersion(next, row.spec)) return replaced === "failed" ? "unready" : replaced;
  const isIntended = !usesHeuristics(row.spec.labels) && row.standings?.current !== "failed";
  return replaced === "degraded" && isWorse && !isIntended ? "failed" : replaced;
}
function describeNext(row, next, replaced, isWorse) {
  const {
    spec,
    previousSpec = spec,
    updateStatus: status,
    standings: { previous, isRepair } = {}
  } = row;
  if (isSameVersion(next, spec)) {
    const isSettled = status?.state !== "updating" || replaced !== "served";
    return { ...isSettled && { current: replaced }, ...isRepair && { isRepair } };
  }
  const isStillDown = replaced === "served" && status?.state !== "completed" && status?.verdict?.isDown;
  const reference = isWorse && previous === "served" ? previousSpec : isStillDown && spec;
  return {
    ...previous && isSameVersion(next, previousSpec) && { current: previous },
    ...reference && isComparable(next, reference) && { isRepair: true }
  };
}
function overtakes(state, row, spec) {
  if (clusterLevel(state) < READINESS_LEVEL || row.isReturning || !row.previousSpec) return false;
  if (resolveUpdate(spec).failureAction !== "rollback") return false;
  const update = clusterLevel(state) < SWITCHOVER_LEVEL ? row.updateStatus?.state : readUpdateState(row.updateStatus);
  if (update !== void 0 && update !== "paused") return update === "updating";
  const running = state.pick("task", state.tasksOfService(row.id)).filter(isSteady);
  const container = canonicalJson(row.spec.task.container);
  if (running.length === 0) return update === "paused";
  return running.some((task) => canonicalJson(task.spec.container) !== container);
}
function findStanding(state, row, atMs) {
  const { updateStatus: status, standings } = row;
  const known = standings?.current === "untried" ? void 0 : standings?.current;
  const tasks = listOwnTasks(state, row);
  if (known === "served" || tasks.length === 0) return known ?? "untried";
  const isServer = hasHostName(row.spec) || row.endpoint.ports.length > 0;
  const hasCrashed = ({ status: { state: end } }) => isFailedState(end) || end === "complete" && isServer;
  const hasFailures = tasks.some((task) => hasCrashed(task) || task.ruling !== void 0);
  const provenMs = tasks.some(hasCrashed) ? DOCKER_UPDATE.monitorMs : -Infinity;
  const ran = tasks.filter(
    ({ runningAtMs, endedAtMs = atMs, status: own2 }) => own2.state === "complete" && !isServer ? true : runningAtMs !== void 0 && endedAtMs - runningAtMs > provenMs
  );
  const isDegraded = ({ status: { outage, serving } }) => outage !== void 0 || hasHostName(row.spec) && serving?.warning !== void 0 && !serving.answersWell && row.spec.labels["shoal.check"] === void 0;
  if (ran.length > 0) return ran.every(isDegraded) ? "degraded" : "served";
  if (status?.state === "completed" && status.verdict?.finding === void 0) return "served";
  if (known === "degraded") return known;
  const isOnRecord = known !== void 0 || status !== void 0 || tasks.some((task) => task.createdAtMs - row.createdAtMs < FIRST_TASK_MS);
  if (!isOnRecord) return "untried";
  const mayHaveRecovered = tasks.some(
    (task) => task.runningAtMs !== void 0 && !hasCrashed(task) && !isDegraded(task)
  );
  if (mayHaveRecovered && !isWorseThanTarget(row, "unready", 0)) return "unready";
  return hasFailures ? "failed" : known ?? "unready";
}
function listOwnTasks(state, row) {
  const describe3 = ({ placement, ...rest2 }, ports2, withPlacement) => canonicalJson({ ...rest2, ports: ports2, ...withPlacement && { placement } });
  const matches = /* @__PURE__ */ new Map();
  return state.pick("task", state.tasksOfService(row.id)).filter((task) => {
    const isStopped = task.desiredState !== "running";
    return entryOf(
      matches,
      `${task.specVersion} ${isStopped}`,
      () => task.specVersion === row.specVersion || describe3(task.spec, task.ports, isStopped) === describe3(row.spec.task, row.endpoint.ports, isStopped)
    );
  });
}

// src/control/store/core/update-status.ts
var isRunning = ({ state, awaitedNodes: awaitedNodes2 }) => state === "updating" || state === "rollback_started" || awaitedNodes2 !== void 0;
var isScaledToZero = ({ mode }) => mode.kind === "replicated" && mode.replicas === 0;
function acceptStatus(row, status) {
  const stored = row?.updateStatus;
  if (stored?.isUnchecked !== status.isUnchecked) return void 0;
  if (!status.isUnchecked || status.state === stored?.state) return status;
  const { isUnchecked: _2, ...ended } = status;
  return ended;
}
function keepRunningUpdate(state, row, spec) {
  const status = row.updateStatus;
  if (clusterLevel(state) < VERDICT_LEVEL || status === void 0 || !isRunning(status)) return {};
  if (status.state === "rollback_started" || isScaledToZero(spec) || !isSameVersion(spec, row.spec))
    return {};
  if (usesHeuristics(row.spec.labels) && !usesHeuristics(spec.labels)) return {};
  const { hold: _2, awaitedNodes: __, verdict: ___, ...kept } = status;
  return { updateStatus: { ...kept, state: "updating", message: writeReason("updating") } };
}
function continueStatus(state, row, atMs) {
  const status = row.updateStatus;
  const open2 = status?.state.endsWith("completed") ? void 0 : status;
  const work = open2 ? "update" : findWork(state, row);
  if (row.job || status?.isUnchecked || work === void 0) return void 0;
  const isForCluster = open2?.verdict?.finding?.cause === "cluster";
  if (open2 && !isRunning(open2) && !isTimeout(state, open2) && !isForCluster) return void 0;
  const isRollback = open2?.state.startsWith("rollback") === true;
  const rolledBackFor = open2?.verdict?.rolledBackFor;
  return {
    state: isRollback ? "rollback_started" : "updating",
    // A paused update starts again, so that its earlier failures no longer count.
    startedAtMs: open2 && isRunning(open2) ? open2.startedAtMs ?? atMs : atMs,
    message: writeReason(isRollback ? "rollingBack" : "updating"),
    ...rolledBackFor && { verdict: { state: "progressing", isRollback: true, rolledBackFor } },
    ...open2?.deferral && { deferral: open2.deferral },
    isUnchecked: true,
    ...work === "start" && { replacesNothing: true }
  };
}
var isTimeout = (state, { verdict }) => clusterLevel(state) < SWITCHOVER_LEVEL ? isOlderTimeout(verdict?.finding) : verdict?.finding?.taskCauses?.includes("notReady") === true;
function findWork(state, row) {
  const { mode } = row.spec;
  const own2 = new Set(listOwnTasks(state, row));
  const wanted = state.pick("task", state.tasksOfService(row.id)).filter(({ desiredState }) => desiredState === "ready" || desiredState === "running");
  const completed = [...own2].filter(({ status }) => status.state === "complete");
  if (wanted.some((task) => !own2.has(task))) return "update";
  const isShort = wanted.length + completed.length < (mode.kind === "replicated" ? mode.replicas : 1);
  return isShort || wanted.some(({ status }) => status.state !== "running") ? "start" : void 0;
}

// src/control/store/core/virtual-ips.ts
function allocateVips(state, spec, networks, before, atMs) {
  const plan = new AddressPlan(state, atMs);
  const fixed2 = readFixedVips(state, spec, before);
  checkFixedVips(fixed2, spec, networks);
  const kept = before?.endpoint.virtualIps ?? [];
  const owner = { name: spec.name, stack: spec.labels[NAMESPACE_LABEL] };
  const virtualIps = networks.flatMap((network) => {
    const { id: networkId } = network;
    if (spec.endpoint?.mode === "dnsrr") return [{ networkId }];
    const own2 = kept.flatMap((vip) => vip.networkId === networkId ? vip.address ?? [] : []);
    const claimed = fixed2.filter((address) => subnetOf(network.subnets, address) !== void 0).map((one) => own2.find((cidr) => withoutPrefix(cidr) === one) ?? claim2(plan, network, one));
    const addresses = plan.virtual(network, [...claimed, ...own2], owner);
    return addresses.map((address) => ({ networkId, address }));
  });
  const remaining = new Set(virtualIps.map(({ address }) => address));
  for (const vip of kept)
    if (!remaining.has(vip.address) && isRetainable(state, vip)) plan.retain(vip, spec.name);
  return { virtualIps, changes: plan.changes() };
}
function releaseVips(state, { spec, endpoint }, atMs) {
  const plan = new AddressPlan(state, atMs);
  const virtualIps = [];
  for (const vip of endpoint.virtualIps) {
    if (isRetainable(state, vip)) plan.retain(vip, spec.name);
    else virtualIps.push(vip);
  }
  return { virtualIps, changes: plan.changes() };
}
function isRetainable(state, vip) {
  if (clusterLevel(state) < STABLE_VIP_LEVEL || vip.address === void 0) return false;
  const network = state.row("network", vip.networkId);
  return network !== void 0 && !network.spec.ingress;
}
function readFixedVips(state, { labels }, before) {
  if (clusterLevel(state) < STABLE_VIP_LEVEL) return [];
  const fixed2 = readLabel("shoal.vip", labels) ?? [];
  if (before === void 0 || before.spec.labels["shoal.vip"] !== labels["shoal.vip"]) return fixed2;
  const own2 = new Set(before.endpoint.virtualIps.map(({ address = "" }) => withoutPrefix(address)));
  return fixed2.every((address) => own2.has(address)) ? fixed2 : [];
}
function checkFixedVips(fixed2, spec, networks) {
  if (fixed2.length === 0) return;
  if (spec.endpoint?.mode === "dnsrr")
    throw refusal("endpoint mode dnsrr has no VIP: use the mode vip, or remove the label");
  const overlays = networks.filter((network) => !network.spec.ingress);
  const seen = /* @__PURE__ */ new Set();
  for (const address of fixed2) {
    const network = overlays.find(({ subnets }) => subnetOf(subnets, address) !== void 0);
    if (network === void 0) {
      const subnets = overlays.flatMap((one) => one.subnets.map(({ subnet }) => subnet));
      throw refusal(
        `${address} is not a host address in the service's subnets (${subnets.join(", ") || "none"}): choose another address, or attach the service to its network`
      );
    }
    const slot = `IPv${address.includes(":") ? 6 : 4} VIP on network ${network.spec.name}`;
    if (seen.has(slot)) throw refusal(`a service has only one ${slot}: remove ${address}`);
    seen.add(slot);
  }
}
function claim2(plan, network, address) {
  try {
    return plan.claim(network, address);
  } catch (error2) {
    if (!(error2 instanceof SwarmError)) throw error2;
    throw refusal(
      `${error2.message}: choose another address, preferably outside the network's --ip-range`
    );
  }
}
var refusal = (reason) => invalid(`label shoal.vip: ${reason}`);

// src/control/store/core/volume-sharing.ts
var findLive = (state, name) => {
  const row = state.row("service", state.serviceByName(name) ?? "");
  return row?.pendingDelete ? void 0 : row;
};
function setSharers(state, service, names) {
  const { sharedWith: _2, ...row } = service;
  const after = names.length === 0 ? row : { ...row, sharedWith: names.toSorted() };
  return change(state, "service", row.id, after);
}
function listNewSharers(state, id, names) {
  const service = state.row("service", id);
  const stack = service?.spec.labels[NAMESPACE_LABEL];
  if (service === void 0 || service.pendingDelete || stack === void 0) return [];
  const roomOf = ({ sharedWith = [] }) => SHARERS_PER_SERVICE_MAX - sharedWith.length;
  const writes = new Set(listWrites(service.spec, 1));
  return [...new Set(writes.size === 0 ? [] : names)].filter((name) => name !== service.spec.name && !service.sharedWith?.includes(name)).flatMap((name) => findLive(state, name) ?? []).filter((other) => other.spec.labels[NAMESPACE_LABEL] === stack && roomOf(other) > 0).filter(({ spec }) => listWrites(spec, 1).some((one) => writes.has(one))).slice(0, roomOf(service));
}
function shareVolumes(state, { id, services }) {
  const service = state.row("service", id);
  const others = listNewSharers(state, id, services);
  if (service === void 0 || others.length === 0) return { id, changes: [] };
  const add = (row, added) => setSharers(state, row, [...row.sharedWith ?? [], ...added.map(({ spec }) => spec.name)]);
  return { id, changes: [...others.map((other) => add(other, [service])), add(service, others)] };
}
function endSharing(state, removed) {
  return (removed.sharedWith ?? []).flatMap((name) => findLive(state, name) ?? []).map(
    (other) => setSharers(state, other, other.sharedWith?.filter((one) => one !== removed.spec.name) ?? [])
  );
}

// src/control/store/core/decide-service.ts
var REGISTRY_AUTH_CHARS_MAX = 65536;
function createService(state, command) {
  const { id, spec, registryAuth, atMs } = command;
  checkStoredSpec(spec);
  checkNetworks(state, spec);
  checkAuth(registryAuth);
  checkCapacity(state, spec, void 0);
  const ports2 = allocatePorts(state, spec, void 0);
  checkSecretsAndConfigs(state, spec);
  if (state.serviceByName(spec.name) !== void 0)
    throw refuse(
      { code: "SWARM_NAME_TAKEN", kind: "service", name: spec.name },
      `service ${spec.name} already exists`
    );
  checkServiceRoutes(state, spec);
  checkHttp(state, spec, void 0);
  checkRoomForService(state);
  const meta2 = newMeta(state, atMs);
  const { endpoint, changes } = endpointOf(state, spec, ports2, void 0, atMs);
  const row = {
    id,
    ...meta2,
    spec,
    specVersion: meta2.version,
    endpoint,
    ...isJob(spec.mode) && { job: respecifyJob(state, spec, void 0, atMs) },
    ...registryAuth !== void 0 && { registryAuth },
    ...clusterLevel(state) >= SHARES_LEVEL && hasWritableVolume(spec.task.container) && { savesShares: true }
  };
  return { id, changes: [...changes, change(state, "service", id, row)] };
}
function endpointOf(state, spec, ports2, before, atMs) {
  const endpoint = spec.endpoint ?? { mode: "vip" };
  const networks = endpointNetworks(state, spec, ports2);
  const { virtualIps, changes } = allocateVips(state, spec, networks, before, atMs);
  return { endpoint: { spec: endpoint, ports: ports2, virtualIps }, changes };
}
function endpointNetworks(state, spec, ports2) {
  const networks = networksOf(spec).flatMap(({ target }) => state.row("network", target) ?? []);
  if (!ports2.some(({ publishMode }) => publishMode === "ingress")) return networks;
  const ingress = ingressOf(state);
  if (ingress === void 0)
    throw precondition("service needs ingress network, but no ingress network is present");
  return [ingress, ...networks];
}
function updateService(state, command) {
  const { id, version: version2, registryAuth, atMs } = command;
  if (command.spec !== void 0) {
    checkStoredSpec(command.spec);
    checkNetworks(state, command.spec);
  }
  checkAuth(registryAuth);
  const row = serviceOf(state, id);
  const spec = command.spec ?? previousOf(state, row, command.isForced);
  checkCapacity(state, spec, row);
  const ports2 = allocatePorts(state, spec, row);
  if (command.spec !== void 0) checkChange(row, command.spec);
  checkSecretsAndConfigs(state, spec);
  checkServiceRoutes(state, spec);
  checkHttp(state, spec, row);
  checkVersion(row, version2);
  const {
    updateStatus: _2,
    registryAuth: __,
    previousRegistryAuth: ___,
    standings: ____,
    isReturning,
    ...rest2
  } = touched(state, row, atMs);
  const { endpoint, changes } = endpointOf(state, spec, ports2, row, atMs);
  const isRepeated = command.spec !== void 0 && isRepeatedSpec(state, row, spec);
  const { keepsPrevious, standings } = chooseTarget(state, row, command, isRepeated);
  const withSpec = keepsPrevious ? { ...rest2, spec: isRepeated ? row.spec : spec, specVersion: rest2.version } : withNewSpec(rest2, spec);
  const goesOnReturning = isReturning && canonicalJson(spec.task) === canonicalJson(row.spec.task);
  const lastRun = withdrawRun(state, row, spec);
  const respecified = command.spec === void 0 ? withSpecsSwapped(rest2, spec) : withSpec;
  const after = {
    ...respecified,
    ...standings && { standings },
    ...keepRunningUpdate(state, row, spec),
    ...authAfter(row, command, keepsPrevious),
    ...(goesOnReturning || isStackRollback(state, command)) && { isReturning: true },
    ...keepHttpPort(state, row, spec),
    endpoint,
    ...row.job && { job: respecifyJob(state, spec, row, atMs) },
    ...lastRun && isStackRollback(state, command) && { job: lastRun },
    ...command.spec === void 0 && {
      updateStatus: {
        state: "rollback_started",
        startedAtMs: atMs,
        message: writeReason("rollbackRequested")
      }
    }
  };
  return serviceDecision(state, after, changes);
}
function previousOf(state, row, isForced = false) {
  if (row.previousSpec === void 0)
    throw precondition(`service ${row.id} does not have a previous spec`);
  if (isForced || hasRollbackTarget(row)) return row.previousSpec;
  const { name } = row.spec;
  const override = clusterLevel(state) < SWITCHOVER_LEVEL ? "" : `, or ${adviseOnForcedRollback(name)}`;
  throw precondition(
    `service ${name}: ${NO_ROLLBACK_TARGET}: deploy the version that you want${override}`
  );
}
function withNewSpec(row, spec) {
  return {
    ...row,
    spec,
    specVersion: row.version,
    previousSpec: row.spec,
    previousSpecVersion: row.specVersion
  };
}
function withSpecsSwapped(row, previous) {
  const specVersion = row.previousSpecVersion ?? row.version;
  return { ...withNewSpec(row, previous), specVersion };
}
function authAfter(row, command, keepsPrevious) {
  if (command.authFrom === "previous-spec" && row.previousSpec === void 0)
    throw invalid("service does not have a previous spec");
  const fromPrevious = command.spec === void 0 || command.authFrom === "previous-spec";
  const kept = fromPrevious ? row.previousRegistryAuth : row.registryAuth;
  const registryAuth = command.registryAuth ?? kept;
  const previousRegistryAuth = keepsPrevious ? row.previousRegistryAuth : row.registryAuth;
  return {
    ...registryAuth !== void 0 && { registryAuth },
    ...previousRegistryAuth !== void 0 && { previousRegistryAuth }
  };
}
function checkChange({ spec: before }, spec) {
  const differs = (a, b2) => JSON.stringify(a ?? []) !== JSON.stringify(b2 ?? []);
  if (differs(spec.networks, before.networks) && !differs(spec.task.networks, before.task.networks))
    throw unsupported("networks must be migrated to TaskSpec before being changed");
  if (before.mode.kind !== spec.mode.kind) throw unsupported("service mode change is not allowed");
  if (before.name !== spec.name) throw unsupported("renaming services is not supported");
}
function checkAuth(registryAuth) {
  if ((registryAuth?.length ?? 0) > REGISTRY_AUTH_CHARS_MAX)
    throw invalid("the credentials for the registry are too large");
}
function checkNetworks(state, spec) {
  for (const { target } of networksOf(spec)) {
    if (PREDEFINED_NETWORKS.has(target)) continue;
    const network = existing(state, "network", target);
    if (network.spec.ingress)
      throw invalid(
        `Service cannot be explicitly attached to the ingress network ${JSON.stringify(network.spec.name)}`
      );
  }
}
function checkSecretsAndConfigs(state, { task }) {
  const { secrets = [], configs = [] } = task.container;
  const secretExists = ({ secretId, secretName }) => state.row("secret", secretId)?.spec.name === secretName;
  const configExists = ({ configId, configName }) => state.row("config", configId)?.spec.name === configName;
  const missing = [
    ["secret", secrets.filter((one) => !secretExists(one)).map((one) => one.secretName)],
    ["config", configs.filter((one) => !configExists(one)).map((one) => one.configName)]
  ];
  for (const [kind2, names] of missing)
    if (names.length > 0)
      throw invalid(`${kind2}${names.length === 1 ? "" : "s"} not found: ${names.join(", ")}`);
}
function removeService(state, command) {
  const service = serviceOf(state, command.id);
  const { virtualIps, changes } = releaseVips(state, service, command.atMs);
  const endpoint = { ...service.endpoint, virtualIps };
  const { sharedWith: _2, ...row } = { ...service, endpoint, pendingDelete: true };
  return serviceDecision(state, touched(state, row, command.atMs), [
    ...changes,
    ...endSharing(state, service)
  ]);
}
function purgeService(state, { id }) {
  const row = state.row("service", id);
  if (row?.pendingDelete !== true || state.tasksOfService(id).size > 0) return { id, changes: [] };
  return { id, changes: [change(state, "service", id, void 0)] };
}
function setUpdateStatus(state, command) {
  const { id, specVersion, atMs } = command;
  const row = state.row("service", id);
  const updateStatus = acceptStatus(row, command.updateStatus);
  const isStale = row?.specVersion !== specVersion || updateStatus === void 0;
  if (isStale || JSON.stringify(row.updateStatus) === JSON.stringify(updateStatus))
    return { id, changes: [] };
  return serviceDecision(state, { ...touched(state, row, atMs), updateStatus });
}
function continueUpdate(state, { id, atMs }) {
  const row = serviceOf(state, id);
  const drains = state.pick("task", state.tasksOfService(id)).flatMap((task) => {
    if (task.hold?.of !== "drain" || task.desiredState !== "running") return [];
    const hold = { ...task.hold, isOverridden: true };
    return change(state, "task", task.id, { ...touched(state, task, atMs), hold });
  });
  const updateStatus = continueStatus(state, row, atMs);
  const isOnlyDrain = drains.length > 0 && updateStatus?.replacesNothing;
  if (updateStatus === void 0 || isOnlyDrain) return { id, changes: drains };
  return serviceDecision(state, { ...touched(state, row, atMs), updateStatus }, drains);
}
function setHttpPorts(state, command) {
  const { id, specVersion, httpPorts, atMs } = command;
  const row = state.row("service", id);
  if (row?.specVersion !== specVersion || (row.httpPorts ?? []).join() === httpPorts.join())
    return { id, changes: [] };
  const { httpPorts: _2, ...rest2 } = touched(state, row, atMs);
  return serviceDecision(state, httpPorts.length > 0 ? { ...rest2, httpPorts } : rest2);
}
function keepHttpPort(state, { spec: before, httpPorts }, after) {
  const port2 = readLabel("shoal.http.port", before.labels);
  const moves = hasHostName(before) && port2 !== readLabel("shoal.http.port", after.labels);
  return moves && clusterLevel(state) >= READINESS_LEVEL ? { httpPorts: httpPorts ?? [port2] } : {};
}
function rollBackService(state, command) {
  const { id, specVersion, atMs } = command;
  const row = state.row("service", id);
  const updateStatus = acceptStatus(row, command.updateStatus);
  if (row?.previousSpec === void 0 || row.specVersion !== specVersion || !updateStatus)
    return { id, changes: [] };
  try {
    return restorePreviousSpec(state, row, withProtections(state, row.previousSpec, row.spec), {
      ...command,
      updateStatus
    });
  } catch (error2) {
    if (!(error2 instanceof SwarmError)) throw error2;
    const message = writeReason("rollbackRefused", { why: error2.message });
    const finding = { cause: "rollback-refused", evidence: message };
    const paused = {
      ...updateStatus,
      state: "paused",
      message,
      ...updateStatus.verdict && { verdict: { state: "paused", finding, steps: ["redeploy"] } }
    };
    return serviceDecision(state, { ...touched(state, row, atMs), updateStatus: paused });
  }
}
function restorePreviousSpec(state, row, spec, { updateStatus, atMs }) {
  checkNetworks(state, spec);
  checkCapacity(state, spec, row);
  const ports2 = allocatePorts(state, spec, row);
  checkSecretsAndConfigs(state, spec);
  checkServiceRoutes(state, spec);
  checkHttp(state, spec, row);
  const { endpoint, changes } = endpointOf(state, spec, ports2, row, atMs);
  const {
    previousSpec: _2,
    previousSpecVersion,
    registryAuth: __,
    previousRegistryAuth,
    standings,
    ...rest2
  } = touched(state, row, atMs);
  const after = {
    ...rest2,
    spec,
    specVersion: previousSpecVersion ?? row.version,
    ...standings?.previous && { standings: { current: standings.previous } },
    ...keepHttpPort(state, row, spec),
    endpoint,
    updateStatus,
    ...previousRegistryAuth !== void 0 && { registryAuth: previousRegistryAuth }
  };
  return serviceDecision(state, after, changes);
}
function serviceDecision(state, row, more = []) {
  return { id: row.id, changes: [...more, change(state, "service", row.id, row)] };
}
function serviceOf(state, id) {
  const row = state.row("service", id);
  if (row === void 0 || row.pendingDelete === true) throw notFound("service", id);
  return row;
}

// src/control/store/core/decide-trust.ts
function isTrustDue(state) {
  if (clusterOf(state).enforcesTrust) return false;
  return listTrustObstacles(state.rows("node"), false).length === 0;
}
function enforceTrust(state) {
  const cluster = clusterOf(state);
  if (!isTrustDue(state)) return { id: cluster.id, changes: [] };
  const after = { ...cluster, enforcesTrust: true };
  return { id: cluster.id, changes: [change(state, "cluster", ONLY_ROW, after)] };
}

// src/control/store/core/move-ingress.ts
function shouldMoveIngress(state) {
  const ingress = ingressOf(state);
  if (ingress === void 0 || ingress.spec.ipam.some(({ subnet }) => subnet !== "")) return false;
  for (const user of state.addressesOn(ingress.id).values())
    if (state.row("attachment", user)?.key !== INGRESS_KEY) return false;
  const isWanted2 = hasConflict(state, ingress) || isEmpty(state) && isNearby(state, ingress);
  return isWanted2 && freeSubnet(state, ingress) !== void 0;
}
var hasConflict = (state, network) => subnetConflict(network, underlayBlocks(state)) !== void 0;
var isNearby = (state, { subnets }) => nearbyBlocks(state).some(
  (block) => subnets.some(({ subnet }) => overlaps(block, cidrOf(subnet)))
);
function isEmpty(state) {
  const [service] = state.rows("service");
  const [, secondNetwork] = state.rows("network");
  return service === void 0 && secondNetwork === void 0;
}
function freeSubnet(state, network) {
  const [first] = network.subnets;
  const pools = { ...poolsOf(state), ...first && { subnetSize: cidrOf(first.subnet).prefix } };
  const block = distantBlock(pools, pools.taken) ?? (hasConflict(state, network) ? freeBlock(pools, [...pools.taken, ...pools.avoided, ...pools.routed]) : void 0);
  return block && formatCidr(block);
}
function moveIngress(state, { id, ifUnused, atMs }) {
  if (state.row("network", id) !== void 0 || ifUnused && !shouldMoveIngress(state))
    return { id, changes: [] };
  const old = ingressOf(state);
  if (old === void 0) throw notFound("network", "ingress");
  if (!hasConflict(state, old) && !isNearby(state, old))
    throw precondition(
      "the ingress network overlaps no route: to free its subnet for a new site, add it to the label shoal.reserved-subnets of the swarm first"
    );
  const subnet = freeSubnet(state, old);
  if (subnet === void 0)
    throw exhausted(
      "subnet",
      "all subnets of the swarm's address pool overlap routes or networks: remove the ingress network, and create it with --ingress --subnet"
    );
  const network = {
    ...old,
    id,
    ...newMeta(state, atMs),
    spec: { ...old.spec, ipam: [] },
    // Nodes that are cut off still use the old one.
    vni: lowestFreeVni(INGRESS_VNI, new Set([...state.rows("network")].map(({ vni }) => vni))),
    subnets: allocateSubnets({ ipam: [{ subnet }], ipv6: old.spec.ipv6 }, poolsOf(state))
  };
  const plan = new AddressPlan(state, atMs);
  const changes = [...deleteNetwork(state, old).changes, change(state, "network", id, network)];
  for (const service of [...state.rows("service")].sort((a, b2) => a.id < b2.id ? -1 : 1)) {
    changes.push(...removeTasks(state, service, old, atMs));
    const others = service.endpoint.virtualIps.filter(({ networkId }) => networkId !== old.id);
    if (others.length === service.endpoint.virtualIps.length) continue;
    const moved = plan.virtual(network).map((address) => ({ networkId: id, address }));
    const endpoint = { ...service.endpoint, virtualIps: [...moved, ...others] };
    changes.push(
      change(state, "service", service.id, { ...touched(state, service, atMs), endpoint })
    );
  }
  return { id, changes: [...changes, ...plan.changes()] };
}
function removeTasks(state, service, network, atMs) {
  return [...state.tasksOfService(service.id)].sort().flatMap((id) => state.row("task", id) ?? []).filter(
    ({ status, networks }) => !isTerminal(status.state) && networks.some(({ networkId }) => networkId === network.id)
  ).map(
    (task) => change(state, "task", task.id, { ...touched(state, task, atMs), desiredState: "remove" })
  );
}

// src/control/store/core/decide.ts
var TRANSACTION_COMMANDS_MAX = 1024;
var DECIDE_BY_KIND = {
  cluster_create: createCluster,
  cluster_update: updateCluster,
  cluster_level: raiseLevel,
  trust_enforce: enforceTrust,
  state_check: () => ({ id: "", changes: [] }),
  request_record: () => ({ id: "", changes: [] }),
  ca_rotation_start: changeCa,
  ca_rotation_finish: changeCa,
  gossip_keys_rotate: rotateGossipKeys,
  gossip_keys_replace: replaceKeys,
  encryption_update: updateEncryption,
  encryption_advance: advanceEncryption,
  node_create: createNode,
  node_update: updateNode,
  node_observe: observeNode,
  nodes_forget_state: resetNodeStates,
  node_leave: leaveSwarm,
  node_role: settleNodeRole,
  node_remove: removeNode,
  network_create: createNetwork,
  network_remove: removeNetwork,
  network_routes: updateRoutes,
  gateway_attach: attachGateways,
  ingress_create: createIngress,
  ingress_move: moveIngress,
  ingress_attach: attachNodesToIngress,
  proxy_attach: attachProxies,
  attachment_create: createAttachment,
  attachment_remove: removeAttachment,
  secret_create: (state, command) => createBlob(state, "secret", command),
  secret_update: (state, command) => updateBlob(state, "secret", command),
  secret_remove: (state, { id }) => removeBlob(state, "secret", id),
  config_create: (state, command) => createBlob(state, "config", command),
  config_update: (state, command) => updateBlob(state, "config", command),
  config_remove: (state, { id }) => removeBlob(state, "config", id),
  service_create: createService,
  service_update: updateService,
  service_remove: removeService,
  stack_turn: changeDeployLock,
  service_purge: purgeService,
  service_continue: continueUpdate,
  service_status: setUpdateStatus,
  service_share: shareVolumes,
  service_ports: setHttpPorts,
  service_rollback: rollBackService,
  job_due: handleDueTime,
  job_rewind: rewindSchedule,
  job_run: runJob,
  job_end: endRun,
  task_create: createTask,
  task_assign: assignTask,
  task_ruling: setRuling,
  task_hold: setHold,
  task_switchover: setSwitchover,
  task_desired: setDesiredState,
  task_status: reportStatus,
  task_remove: removeTask,
  task_move: moveTask,
  volume_pin: changePin,
  acme_account: putAccount,
  certificate_put: putCertificate,
  certificate_request: requestCertificate,
  alert_configure: configureAlerts,
  alert_record: recordAlerts,
  backup_configure: configureBackups,
  backup_event: advanceBackups,
  credential_create: createCredential,
  credential_key: storePublicKey,
  credential_revoke: revokeCredential,
  exposure_record: recordExposure
};
function isKnown(value) {
  if (typeof value !== "object" || value === null) return false;
  const { kind: kind2, level } = value;
  if (kind2 === "cluster_level") return Number.isInteger(level) && Number(level) <= SUPPORTED_LEVEL;
  return typeof kind2 === "string" && Object.hasOwn(DECIDE_BY_KIND, kind2);
}
function isCommand(value) {
  if (typeof value !== "object" || value === null) return false;
  const { kind: kind2, atMs, commands } = value;
  if (typeof atMs !== "number") return false;
  if (kind2 !== "transaction") return isKnown(value);
  return Array.isArray(commands) && commands.every(isKnown);
}
function decide(state, command) {
  const decideKind = DECIDE_BY_KIND[command.kind];
  if (command.kind !== "stack_turn" && "turn" in command) checkDeployLock(state, command.turn);
  const decision = decideKind(state, command);
  return withReleases(state, withPins(state, decision, command), command);
}
function apply(state, command) {
  const commands = command.kind === "transaction" ? commandsOf(command) : [command];
  const applied = [];
  try {
    for (const one of commands) {
      const decision = decide(state, one);
      state.commit(decision.changes);
      applied.push({ ...decision, command: one, version: state.version });
    }
  } catch (error2) {
    for (const { changes } of applied.toReversed()) state.revert(changes);
    throw error2;
  }
  return applied;
}
function commandsOf(command) {
  const { commands, kind: _2, ...common2 } = command;
  if (commands.length > TRANSACTION_COMMANDS_MAX)
    throw invalid(`a transaction has at most ${TRANSACTION_COMMANDS_MAX} commands`);
  return commands.map((body) => ({ ...body, ...common2 }));
}

// src/control/store/core/history.ts
var HISTORY_MAX = 1e4;
var HISTORY_SLACK = 500;
var KEPT_MAX = { change: 4e3, access: 2e3, refuse: 500 };
var LISTED_RIGHTS_MAX = 24;
var SHOAL = { by: "shoal" };
var SPEC_UPDATE = /^(?:cluster|node|service|secret|config)_update$/;
var OBJECT_KINDS = {
  cluster: "cluster",
  secrets: "cluster",
  node: "node",
  network: "network",
  cursor: void 0,
  attachment: "attachment",
  secret: "secret",
  config: "config",
  service: "service",
  task: "task",
  removed: void 0,
  pin: void 0,
  acme: void 0,
  certificate: void 0,
  stack: void 0,
  alert: void 0,
  backup: void 0,
  credential: "credential",
  exposure: void 0
};
var History = class {
  #entries = [];
  #trimAt = HISTORY_MAX + HISTORY_SLACK;
  /** @returns The new entries to include in a shipped log. */
  add({ version: version2, command, changes }, level) {
    if (command.kind === "request_record")
      this.#entries.push(...command.items.map((item) => ({ version: version2, ...item })));
    const start = this.#entries.length;
    const hasAuthor = level >= RECORD_LEVEL;
    for (const change2 of selectChanges(command, changes, hasAuthor)) {
      const entry = entryOf2(version2, command, change2);
      if (entry.objectKind === "cluster" && isSameChange(entry, this.#entries.at(-1))) continue;
      this.#entries.push(hasAuthor ? withAuthor(entry, command, change2) : entry);
    }
    const added = this.#entries.slice(start).filter(groupOf);
    if (this.#entries.length >= this.#trimAt) this.replace(this.#entries);
    return added;
  }
  /** The latest changes without a gap, oldest first. */
  entries() {
    return this.#entries.filter(isChange).slice(-HISTORY_MAX);
  }
  /** Oldest first. The result does not depend on when the array was trimmed. */
  all() {
    const counts = /* @__PURE__ */ new Map();
    let changes = 0;
    const isKept = (entry) => {
      const isRecent = isChange(entry) && ++changes <= HISTORY_MAX;
      const group = groupOf(entry);
      if (group === void 0) return isRecent;
      const key = `${group} ${entry.role}`;
      const count = (counts.get(key) ?? 0) + 1;
      counts.set(key, count);
      return isRecent || count <= KEPT_MAX[group];
    };
    return this.#entries.toReversed().filter(isKept).reverse();
  }
  replace(entries) {
    this.#entries = [...entries];
    this.#entries = this.all();
    this.#trimAt = Math.max(this.#entries.length, HISTORY_MAX) + HISTORY_SLACK;
  }
};
var isChange = ({ objectKind }) => objectKind !== "request";
function groupOf(entry) {
  const { action, kind: kind2, objectKind, fields, role } = entry;
  if (action === "access" || action === "refuse") return action;
  if (fields !== void 0) return fields.length > 0 ? "change" : void 0;
  const isJoin = kind2 === "node_create" && entry.by === SHOAL.by;
  return (role !== void 0 || isJoin) && objectKind !== "attachment" ? "change" : void 0;
}
function isSameChange(entry, last) {
  return last?.objectKind === entry.objectKind && last.version === entry.version;
}
function selectChanges(command, all, hasAuthor) {
  if (["job_due", "job_rewind", "job_end"].includes(command.kind)) return [];
  const usual = all.filter((one) => OBJECT_KINDS[one.table] !== void 0 && isRecorded(one));
  if (usual.length > 0 || !hasAuthor || command.actor === void 0) return usual;
  const isReal = ({ before, after }) => canonicalJson(before) !== canonicalJson(after);
  return all.filter((one) => !["stack", "cursor"].includes(one.table) && isReal(one)).slice(-1);
}
function entryOf2(version2, command, change2) {
  const note = noteOf(change2);
  return {
    version: version2,
    atMs: command.atMs,
    kind: command.kind,
    action: change2.before === void 0 ? "create" : change2.after === void 0 ? "remove" : "update",
    objectKind: OBJECT_KINDS[change2.table] ?? change2.table,
    ...identityOf(change2),
    ...note !== void 0 && { note },
    ...command.by !== void 0 && { by: command.by }
  };
}
function withAuthor(entry, command, change2) {
  const { before, after } = change2;
  const hasSpec2 = before && after && "spec" in before && "spec" in after && change2.table !== "task";
  const fields = hasSpec2 ? listChangedSettings(before, after) : [];
  if (command.kind === "cluster_update" && command.unlockKey) fields.push("unlock_key");
  const hasFields = fields.length > 0 || SPEC_UPDATE.test(command.kind);
  return { ...SHOAL, ...entry, ...command.actor, ...hasFields && { fields } };
}
function isRecorded(change2) {
  if (change2.table === "task")
    return isFailedOrOrphaned(change2.after) && !isFailedOrOrphaned(change2.before);
  if (change2.table !== "node" || change2.before === void 0 || change2.after === void 0)
    return true;
  return withoutSession(change2.before) !== withoutSession(change2.after);
}
function isFailedOrOrphaned(task) {
  const state = task?.status.state ?? "";
  return isFailedState(state) || state === "orphaned";
}
function withoutSession(node2) {
  const { version: _2, updatedAtMs: __, session: ___, ...rest2 } = node2;
  return JSON.stringify(Object.entries(rest2).sort(([a], [b2]) => a < b2 ? -1 : 1));
}
function identityOf(change2) {
  const { table, key, before, after } = change2;
  const row = after ?? before;
  if (table === "secrets" || row === void 0) return { id: key, name: "" };
  if ("desiredState" in row) return { id: key, name: taskName(row) };
  if (!("spec" in row)) return { id: key, name: "name" in row ? row.name : key };
  return {
    id: row.id,
    name: row.spec.name || ("description" in row ? row.description.hostname : "")
  };
}
function noteOf(change2) {
  if (change2.table === "node") return nodeNoteOf(change2.before, change2.after);
  if (change2.table === "credential")
    return change2.after ? describeRights(change2.after) : change2.before?.role;
  if (change2.table !== "task" || change2.after === void 0 || !isFailedOrOrphaned(change2.after))
    return void 0;
  const { state, message, error: error2 = message } = change2.after.status;
  return writeReason("taskNote", { state, error: error2 });
}
function describeRights({ role, stacks, grants }) {
  const list = (word, all) => all.length > 0 ? ` ${word} ${listSome(all, LISTED_RIGHTS_MAX)}` : "";
  return role + list("of", stacks) + list("with", grants);
}
function nodeNoteOf(before, after) {
  if (before === void 0 || after === void 0 || before.state === after.state) return void 0;
  const reason = after.stateMessage === "" ? "" : ` (${after.stateMessage})`;
  return writeReason("nodeNote", { before: before.state, after: after.state + reason });
}

// src/control/store/core/machine.ts
var OUTCOMES_MAX = 4096;
var StoreMachine = class {
  #config;
  #state = new State();
  /** The latest outcomes by deduplication id, oldest first. */
  #outcomes = /* @__PURE__ */ new Map();
  #history = new History();
  #listeners = /* @__PURE__ */ new Set();
  /** Counts commands that were deduplicated (`repeated`), and commands that threw because of a bug (`faults`). */
  #stats = { repeated: 0, faults: 0 };
  #pendingChanges = [];
  #failure;
  constructor(config2) {
    this.#config = config2;
  }
  /** A live, read-only view of the state. The reference stays valid when a snapshot is restored. */
  get state() {
    return this.#state;
  }
  /** The history of recent changes to the store, oldest first. */
  history() {
    return this.#history.entries();
  }
  wholeHistory() {
    return this.#history.all();
  }
  stats() {
    return { ...this.#stats };
  }
  watch(listener) {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }
  /**
   * Applies one log entry, and returns one result per command. A rejection is returned as a `SwarmError`, not thrown.
   */
  apply(entry) {
    if (this.#failure !== void 0) return [];
    const items = decodeItems(entry.data);
    if (items === "malformed" || items === "format") return this.#fail(items, entry.index);
    if (!items.every(({ command }) => isCommand(command))) return this.#fail("format", entry.index);
    return items.map((item) => {
      if (item.command.kind === "state_check")
        this.#config.onCheck?.(entry.index, this.#state.snapshot());
      return resultOf(this.#applyOnce(item));
    });
  }
  /** Notifies the listeners of all changes since the last call. */
  applied() {
    const changes = this.#pendingChanges;
    if (changes.length === 0) return;
    this.#pendingChanges = [];
    for (const listener of this.#listeners) listener(changes);
  }
  /**
   * Snapshot of the current state, encoded chunk by chunk as it is consumed.
   * @throws ControlError after a fatal error: the state no longer corresponds to a log index.
   */
  capture() {
    if (this.#failure !== void 0) throw this.#failure;
    const { version: version2, rows } = this.#state.snapshot();
    return encodeSnapshot(
      version2,
      linesOf(rows, [...this.#outcomes], this.wholeHistory()),
      clusterLevel(this.#state)
    );
  }
  /**
   * Replaces the state with a snapshot, and notifies listeners of the differences.
   * @throws ControlError `CONTROL_STORE_CORRUPT`, `CONTROL_STORE_SCHEMA`; the state is then unchanged.
   */
  restore(data) {
    const parts = partsOf(data);
    this.applied();
    const before = this.#listeners.size > 0 ? this.#state.snapshot() : void 0;
    this.#state.replace(parts.state);
    this.#outcomes = new Map(parts.outcomes.slice(-OUTCOMES_MAX));
    this.#history.replace(parts.history);
    this.#failure = void 0;
    if (before === void 0) return;
    this.#pendingChanges = differences(before, this.#state.snapshot());
    this.applied();
  }
  #applyOnce({ dedupe, command }) {
    const known = this.#outcomes.get(dedupe);
    if (known !== void 0) {
      this.#stats.repeated++;
      return known;
    }
    const outcome = this.#execute(command);
    if (dedupe !== "") this.#outcomes.set(dedupe, outcome);
    dropOldest(this.#outcomes, OUTCOMES_MAX);
    return outcome;
  }
  #execute(command) {
    try {
      const parts = apply(this.#state, command);
      const level = clusterLevel(this.#state);
      for (const part of parts) {
        for (const entry of this.#history.add(part, level)) this.#config.onRecord?.(entry, command);
        if (this.#listeners.size > 0) this.#pendingChanges.push(...part.changes);
      }
      return { ids: parts.map(({ id }) => id) };
    } catch (error2) {
      const refusal2 = refusalOf(error2);
      if (refusal2 !== void 0) return { refusal: refusal2 };
      this.#stats.faults++;
      this.#config.onFault?.(error2, command);
      const message = "the command could not be judged: this is a bug of shoal, see its log";
      return { refusal: { detail: { code: "SWARM_INTERNAL" }, message } };
    }
  }
  #fail(fault, index2) {
    const file = `log entry ${index2}`;
    this.#failure = fault === "format" ? tooNew(file, 0, `${file} was written by a newer version: upgrade this manager`) : corrupt(file, 0, `${file} is corrupt: this manager cannot continue`);
    this.#config.onFatal(this.#failure);
    return [];
  }
};
var tooNew = (file, schema, message) => new ControlError({ code: "CONTROL_STORE_SCHEMA", file, schema }, message);
var corrupt = (file, offsetBytes, message) => new ControlError({ code: "CONTROL_STORE_CORRUPT", file, offsetBytes }, message);
function resultOf(outcome) {
  if ("refusal" in outcome) return errorOf(outcome.refusal);
  return { id: outcome.ids.at(-1) ?? "", ids: outcome.ids };
}
function* linesOf(rows, outcomes, history) {
  for (const table of TABLE_NAMES)
    for (const [key, row] of rows[table] ?? []) yield [table, key, row];
  for (const [dedupe, outcome] of outcomes) yield ["=outcome", dedupe, outcome];
  for (const entry of history) yield ["=history", "", entry];
}
var LINE_NAMES = /* @__PURE__ */ new Set([...TABLE_NAMES, "=outcome", "=history"]);
function partsOf(data) {
  const decoded = decodeSnapshot(data);
  const file = "snapshot";
  if ("fault" in decoded) {
    if (decoded.fault === "schema") {
      const message2 = `the snapshot was written by another version (schema ${decoded.schema}): use that version`;
      throw tooNew(file, decoded.schema, message2);
    }
    const message = `the snapshot is corrupt at byte ${decoded.offsetBytes}: use another one`;
    throw corrupt(file, decoded.offsetBytes, message);
  }
  const tables = /* @__PURE__ */ new Map();
  for (const [name, key, value] of decoded.lines)
    entryOf(tables, name, () => []).push([key, value]);
  const unknown2 = [...tables.keys()].find((name) => !LINE_NAMES.has(name));
  if (unknown2 !== void 0)
    throw tooNew(
      file,
      decoded.schema,
      `the snapshot has the table '${unknown2}' of a newer version: use that version`
    );
  return {
    schema: decoded.schema,
    state: {
      version: decoded.version,
      rows: Object.fromEntries(
        TABLE_NAMES.map((name) => [name, tables.get(name) ?? []])
      )
    },
    outcomes: tables.get("=outcome") ?? [],
    history: (tables.get("=history") ?? []).map(([, entry]) => entry)
  };
}
function differences(before, after) {
  const changes = [];
  for (const table of TABLE_NAMES) {
    const old = new Map(before.rows[table]);
    for (const [key, row] of after.rows[table] ?? []) {
      const from = old.get(key);
      old.delete(key);
      if (JSON.stringify(from) !== JSON.stringify(row))
        changes.push({ table, key, before: from, after: row });
    }
    for (const [key, from] of old)
      changes.push({ table, key, before: from, after: void 0 });
  }
  return changes;
}
function editSnapshot(data, edit) {
  const parts = partsOf(data);
  const state = State.restore(parts.state);
  const level = clusterLevel(state);
  const history = new History();
  history.replace(parts.history);
  const result = edit({
    state,
    put: (table, key, row) => state.commit([change(state, table, key, row)]),
    run(command) {
      for (const part of apply(state, command)) history.add(part, level);
    }
  });
  const { version: version2, rows } = state.snapshot();
  const capture = () => encodeSnapshot(version2, linesOf(rows, parts.outcomes, history.all()), level);
  return { state, capture, result };
}
// Annotate the CommonJS export names for ESM import in node:
0 && (module.exports = {
  StoreMachine,
  clusterLevel,
  editSnapshot,
  nextLevel
});
