// SPDX-License-Identifier: Apache-2.0

/// Records as the library of Holdfast 0.7.0 has written them, at 2027-01-08T16:43:39Z.
package enum StoredByVersion07 {
    /// When they were written, in seconds since 1970.
    package static let time: Int64 = 1_799_426_619

    /// The texts of the literals for which `once` was called, with a retention of a day.
    package static let onceNames = ["refunds/42", "guid/{7}", "50%", "a%20b", "é", String(repeating: "x", count: 600)]

    /// The keys of those records in Redis, each with the value `hf:done`.
    package static let onceKeys = [
        "refunds/42/done", "guid/%7B7%7D/done", "50%/done", "a%20b/done", "é/done",
        String(repeating: "x", count: 441) + "%~ab038267ba0f6e98281571f04bde57fb5e07a575cfe231d37922dbc5d33e0710/done",
    ]

    /// The same in a SQLite file, with one count-down of the latch `import` and the detached lock `seat`, for an hour each.
    package static let grants = """
        INSERT INTO "grants" VALUES('50%/done',1799426619727884,5911063251820181110,-171784850437422691,'exc\
        lusive',14016186253764,100416186253764,1,0,0,0,-4493356147045153085,6,'vm',13731,1401614,'fx07','don\
        e',13731,1401614,'','3d964fd62f73b492',NULL,NULL);
        INSERT INTO "grants" VALUES('a%20b/done',1799426619728654,-7042881465336158449,2676411172570127887,'\
        exclusive',14016186818722,100416186818722,1,0,0,0,-4493356147045153085,8,'vm',13731,1401614,'fx07','\
        done',13731,1401614,'','3d964fd62f73b492',NULL,NULL);
        INSERT INTO "grants" VALUES('guid/%7B7%7D/done',1799426619727370,-2029349195894820187,-1522578063936\
        11637,'exclusive',14016185582096,100416185582096,1,0,0,0,-4493356147045153085,4,'vm',13731,1401614,'\
        fx07','done',13731,1401614,'','3d964fd62f73b492',NULL,NULL);
        INSERT INTO "grants" VALUES('import',1799426619730707,-7361553217055824669,8917052976279295543,'perm\
        it:10000',14016188917252,17616188917252,1,0,0,0,-4493356147045153085,13,'vm',13731,1401614,'fx07',NU\
        LL,13731,1401614,'','3d964fd62f73b492',NULL,NULL);
        INSERT INTO "grants" VALUES('refunds/42/done',1799426619726088,-119712078502270469,-8189065226537492\
        470,'exclusive',14016184304964,100416184304964,1,0,0,0,-4493356147045153085,2,'vm',13731,1401614,'fx\
        07','done',13731,1401614,'','3d964fd62f73b492',NULL,NULL);
        INSERT INTO "grants" VALUES('seat',1799426619730964,-7641106624605985688,1598316122804530925,'exclus\
        ive',14016189279049,17616189279049,1,0,0,0,-4493356147045153085,14,'vm',13731,1401614,'fx07',NULL,13\
        731,1401614,'','3d964fd62f73b492',NULL,NULL);
        INSERT INTO "grants" VALUES('\(String(repeating: "x", count: 441))%~ab038267ba0f6e98281571f04bde57fb\
        5e07a575cfe231d37922dbc5d33e0710/done',1799426619730194,-4569109809083407414,6209533466419288146,'ex\
        clusive',14016188429328,100416188429328,1,0,0,0,-4493356147045153085,12,'vm',13731,1401614,'fx07','d\
        one',13731,1401614,'','3d964fd62f73b492',NULL,NULL);
        INSERT INTO "grants" VALUES('é/done',1799426619729168,-7796303535337619737,-7042814560759737967,'exc\
        lusive',14016187329659,100416187329659,1,0,0,0,-4493356147045153085,10,'vm',13731,1401614,'fx07','do\
        ne',13731,1401614,'','3d964fd62f73b492',NULL,NULL);
        """

    /// The records of four jobs: one that has succeeded, one that has failed, a new one, and one with the step `*/90`.
    package static let jobs = [
        "failing": """
        00000000000200001799426619738645\t1799463600\t1799377200\t\t1799377200\t\t\t1799377200\t0\t179942661\
        9738645\t1799426619740\t1799426619742\tfailed\tBroken()\tc1a464641e0e46c3-1000000000000015\tvm\t1373\
        1\t1401614\tfx07\t2027-01-08T03:00:00Z\t\t\t0 3 * * * UTC\t\t\t1799377200\t\t\t\t\t\t\t82800\t\t1799\
        377200 failed Broken()\t0\t1799377200,1799377201\t
        """,
        "new": """
        00000000000100001799426619739159\t1799463600\t1799463600\t\t\t\t\t\t\t\t\t\t\t\t\t\t\t\t\t\t\t\t0 3 \
        * * * UTC\t\t\t\t\t\t\t\t\t\t60\t\t\t0\t1799426620,1799426620\t
        """,
        "nightly": """
        00000000000200001799426619738902\t1799463600\t1799463600\t1799426619742\t1799377200\t\t\t1799377200\
        \t0\t1799426619738902\t1799426619740\t1799426619742\tsucceeded\t\tc1a464641e0e46c3-1000000000000016\
        \tvm\t13731\t1401614\tfx07\t2027-01-08T03:00:00Z\t\t\t0 3 * * * UTC\t\t\t\t\t\t\t\t\t\t82800\t\t\t0\
        \t1799377200,1799377201\t
        """,
        "ninety": """
        00000000000200001799426619739416\t1799427600\t1799427600\t1799426619742\t1799424000\t\t\t1799424000\
        \t0\t1799426619739416\t1799426619741\t1799426619742\tsucceeded\t\tc1a464641e0e46c3-1000000000000018\
        \tvm\t13731\t1401614\tfx07\t2027-01-08T16:00:00Z\t\t\t*/90 * * * * UTC\t\t\t\t\t\t\t\t\t\t82800\t\t\
        \t0\t1799424000,1799424001\t
        """,
    ]

    /// The journal of the cache `orders` in hexadecimal, written later that day while the writer failed.
    ///
    /// It has the dead letter `refused`, 1 and then 2 for `a`, 3 for `ä`, and the removal of `gone`.
    package static let journal = """
        4846574a0130986bbfe1ebf70200000000000000004144455dee18957da70100066492b9c155f600070000001144b70240dc\
        2cc81e726566757365640001000000000000000001020000000030cfc8796f71dfe3eba70400066492b9c155f60000000000\
        00b401758fe1144f43f89903ae510cec13a70100066492b9d0a25a000100000011cd4b769130851434610001000000000000\
        000001020000000031561a648e03f7a02ca70100066492b9d0a9b7000100000011054022173dbf06a6610001000000000000\
        000001020000000032809b354bc7c3a263a70100066492b9d0ae090002000000118c6b4ecc6e7fb024c3a400010000000000\
        000000010200000000336b8f1e9941836b10a70200066492b9d0b188000400000000a1657723cc4791c6676f6e657ee9417d\
        24c620eb
        """
}
